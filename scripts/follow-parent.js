// npm or its shell may end without passing on a signal. So this sends SIGTERM when the parent process is gone.
const CHECK_EVERY_MS = 250;

const parent = process.ppid;
const timer = setInterval(() => {
  if (process.ppid !== parent) process.kill(process.pid, "SIGTERM");
}, CHECK_EVERY_MS).unref();

// A program that has had a signal is draining, and would take a second one as the request to exit at once.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"])
  process.once(signal, () => {
    clearInterval(timer);
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  });
