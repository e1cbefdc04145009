import { setTimeout as sleep } from "node:timers/promises";
import { defineService, optionsFromEnvironment, startNode } from "rollcall";

const Images = defineService("images", {
  calls: {
    async resize({ signal }, file) {
      console.log("resizing", file);
      await sleep(200, undefined, { signal }); // your work
      return `small-${file}`;
    },
  },
});

const node = await startNode(optionsFromEnvironment());
node.serve(Images, { concurrency: 1 });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => node.drain());
console.log("ready");
