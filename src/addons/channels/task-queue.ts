/** Runs tasks one at a time, in order. A task may return a promise. It must not throw or reject. */
export class TaskQueue {
  #waiting: (() => unknown)[] = [];
  #isRunning = false;

  /** Runs the task synchronously if no other task is running. */
  add(task: () => unknown): void {
    this.#waiting.push(task);
    if (!this.#isRunning) this.#run();
  }

  /** Drops the tasks that have not started. */
  clear(): void {
    this.#waiting = [];
  }

  #run(): void {
    this.#isRunning = true;
    for (let task = this.#waiting.shift(); task !== undefined; task = this.#waiting.shift()) {
      const result = task();
      if (result instanceof Promise) {
        void result.then(() => this.#run());
        return;
      }
    }
    this.#isRunning = false;
  }
}
