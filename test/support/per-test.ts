import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, aroundEach, expect } from "vitest";

/**
 * Makes a value before each test of the current suite, and disposes of it afterwards.
 *
 * @returns a getter for the value of the calling test, which also works among concurrent tests
 */
export function perTest<T extends AsyncDisposable>(make: () => T | Promise<T>): () => T {
  const values = new AsyncLocalStorage<T>();
  aroundEach(async (runTest) => {
    await using value = await make();
    await values.run(value, runTest);
  });
  afterAll(() => values.disable());
  return () => values.getStore() ?? expect.unreachable("this value is only available in a test");
}

/** @returns a function that keeps a resource until the calling test ends. The last one is disposed of first. */
export function ownedPerTest(): <T extends AsyncDisposable>(resource: T) => T {
  const current = perTest(() => {
    const owned: AsyncDisposable[] = [];
    const dispose = async (): Promise<void> => {
      for (const resource of owned.reverse()) await resource[Symbol.asyncDispose]();
    };
    return { owned, [Symbol.asyncDispose]: dispose };
  });
  return (resource) => {
    current().owned.push(resource);
    return resource;
  };
}
