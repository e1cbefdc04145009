import { defineObject, type Key } from "../../../src/index.ts";

export const Counter = defineObject("counter", {
  state: (key: Key) => {
    if (key === "broken") throw new Error("no such counter");
    return { sum: 0 };
  },
  calls: {
    add(self, by: number) {
      self.state.sum += by;
      return self.state.sum;
    },
  },
});
