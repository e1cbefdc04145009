export function startPollers(node, { listTenants, poll }) {
  function start({ key, handed, signal, fail }) {
    let polls = handed ?? 0; // what stop() returned on the previous server
    console.log(`start ${key} after ${polls} polls`);
    // fail(error) ends this run, and Rollcall starts the job again.
    const timer = setInterval(() => poll(key, signal).then(() => (polls += 1), fail), 500);
    signal.addEventListener("abort", () => {
      clearInterval(timer);
      console.log(`stop ${key}`);
    });
    return { handle: () => polls, stop: () => polls };
  }
  // Both times are short for this demo. Their default is 30 s.
  return node.singletons("poller", start, { keys: listTenants, refreshMs: 1000, rebalanceAfterMs: 1000 });
}
