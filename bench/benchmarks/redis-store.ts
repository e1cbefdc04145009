import { InvalidArgumentError, type ObjectStore } from "../../src/index.ts";
import { redisObjects } from "../../src/redis.ts";

/** The Redis servers of the benchmarks write no log, and many clusters share them. */
export function redisStore(url: string): ObjectStore & AsyncDisposable {
  const namespace = "bench";
  try {
    return redisObjects(url, { mayLoseStates: true, namespace });
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    // `--against` may run a library that does not know the option, and accepts such servers without it.
    return redisObjects(url, { namespace });
  }
}
