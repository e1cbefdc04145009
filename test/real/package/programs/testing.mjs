// Calls a process of another node in a simulated cluster.
import { simulate } from "rollcall/testing";

let answer;
const { seeds } = await simulate({
  seed: "package",
  async workload({ nodes: [first, second] }) {
    answer = await first.call(
      second.spawn((number) => 2 * number),
      21,
    );
  },
});
console.log(JSON.stringify({ answer, seeds }));
