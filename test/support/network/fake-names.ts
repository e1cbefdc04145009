import dns from "node:dns";
import { syncBuiltinESMExports } from "node:module";
import { onTestFinished } from "vitest";

type Answer = readonly string[] | "ENOTFOUND" | "EAI_AGAIN";

/** Replaces the system's lookup for the current test. Every name gets the same answer. */
export class FakeNames {
  #answer: Promise<Answer>;

  constructor(first: Answer) {
    this.#answer = Promise.resolve(first);
    const { lookup: original } = dns.promises;
    const lookup = async () => {
      const answer = await this.#answer;
      if (typeof answer === "string")
        throw Object.assign(new Error(answer), { code: answer, syscall: "getaddrinfo" });
      return answer.map((address) => ({ address, family: 4 }));
    };
    Object.assign(dns.promises, { lookup });
    syncBuiltinESMExports();
    onTestFinished(() => {
      Object.assign(dns.promises, { lookup: original });
      syncBuiltinESMExports();
    });
  }

  answer(answer: Answer): void {
    this.#answer = Promise.resolve(answer);
  }

  /** Lookups hang until the returned function gives their answer. */
  hang(): (answer: Answer) => void {
    let give = (_answer: Answer): void => undefined;
    this.#answer = new Promise((resolve) => (give = resolve));
    return give;
  }
}
