# The rules work with scrape and evaluation intervals of up to 1m, Prometheus's default: each window holds at least three samples.
# Some counters have no series until their first event, which increase() misses. `unless … offset` catches that event.
# It compares windows, not samples, because a series also has no sample after one failed scrape.
groups:
  - name: rollcall
    rules:
      # All other rules need a node that reports. This one also fires for pods that have vanished from service discovery, or that
      # never started. With several clusters, add `or absent(rollcall_nodes{job="…"})` for each, or it forgets one after a day.
      - alert: RollcallAllNodesDown
        expr: |
          group by (job) (last_over_time(rollcall_nodes[1d])) unless on (job) rollcall_nodes
            or on () absent(rollcall_nodes)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No node reports metrics.
          description: Check that pods are running and scraped. A pod that exits at its start logs why.

      - alert: RollcallNodeUnreachable
        expr: up == 0 and on (job) last_over_time(rollcall_nodes[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: Look for a pod that keeps crashing, or whose event loop is blocked.

      # Only callers see a call that times out or finds no host.
      - alert: RollcallCallersFailing
        expr: |
          sum by (job, target) (rate(rollcall_call_failures_total{code!="ABORTED"}[5m]))
            / sum by (job, target) (rate(rollcall_calls_total[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.target }} calls fail for their callers."
          description: The label code of rollcall_call_failures_total says why. The log level debug shows each failed call.

      # Calls to unknown methods always fail, so one stray client would be enough.
      - alert: RollcallCallsFailing
        expr: |
          sum by (job, type, method) (rate(rollcall_object_call_failures_total{method!="_OTHER"}[5m]))
            / sum by (job, type, method) (rate(rollcall_object_calls_total[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.type }}.{{ $labels.method }} fail."
          description: The dashboard shows the error codes. The log level debug shows each failed call.

      - alert: RollcallCallsSlow
        expr: |
          histogram_quantile(0.99,
            sum by (job, type, method, le) (rate(rollcall_object_call_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of {{ $labels.type }}.{{ $labels.method }} is {{ $value | humanizeDuration }}."
          description: Compare the queue wait and the save latency on the dashboard.

      - alert: RollcallCallsRefused
        expr: sum by (job, type, limit) (rate(rollcall_object_refusals_total[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Calls to {{ $labels.type }} are refused because of the limit {{ $labels.limit }}."
          description: Add nodes, make the calls or the store faster, or raise the limit.

      - alert: RollcallSavesFailing
        expr: sum by (job) (rate(rollcall_object_saves_total{outcome="failed"}[3m])) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: Objects cannot be saved.
          description: Run rollcall doctor, which checks the stores.

      - alert: RollcallNodeLost
        expr: |
          max by (job, reason) (
            increase(rollcall_nodes_down_total{reason!="left"}[10m]) > 0
            or (last_over_time(rollcall_nodes_down_total{reason!="left"}[10m])
              unless last_over_time(rollcall_nodes_down_total[10m] offset 10m)))
        labels:
          severity: warning
        annotations:
          summary: "A node went down without draining ({{ $labels.reason }})."
          description: Look for a crash, an out-of-memory kill, a network fault, or a grace period that is too short.

      - alert: RollcallClusterSplit
        expr: min by (job) (rollcall_nodes{state="up"}) < count by (job) (rollcall_nodes{state="up"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Some nodes do not see all the others.
          description: Check NATS, and that all nodes have the same cluster name and secret. Run rollcall doctor.

      # Pods that have reached the lease servers once stay ready in this outage.
      - alert: RollcallNoLeaseMajority
        expr: rollcall_lease_servers{which="reached"} < ignoring (which) rollcall_lease_servers{which="needed"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of the lease servers."
          description: Strict names and strict objects do not work there. Run rollcall doctor.

      - alert: RollcallMailboxesFull
        expr: rate(rollcall_messages_total{outcome="mailboxFull"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} drops messages, because mailboxes are full."
          description: Make the handlers faster, raise their concurrency, or send less.

      # In a large family, a few jobs are always restarting. Lower the 0.05 to learn of single jobs.
      # A job that fails after a while runs at most scrapes. The second line catches a family whose jobs do so again and again.
      - alert: RollcallJobsFailing
        expr: |
          sum by (job, family) (rollcall_singletons_failing) > 0.05 * sum by (job, family) (rollcall_singletons_running)
            or sum by (job, family) (increase(rollcall_singleton_restarts_total[5m])) > sum by (job, family) (rollcall_singletons_running)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Singletons keep failing (family: {{ or $labels.family \"none\" }})."
          description: The nodes log each error. Run rollcall doctor, which checks the singletons.

      - alert: RollcallJobsWaiting
        expr: sum by (job, family) (rollcall_singletons_waiting) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} singletons do not start (family: {{ or $labels.family \"none\" }})."
          description: Add nodes or raise maxJobsPerNode. Otherwise look for a start that hangs.

      # The gauge is 0 while a retry runs. `for` is longer than the window, so that a single failure raises no alert.
      - alert: RollcallScheduleFailing
        expr: max by (job, schedule) (max_over_time(rollcall_schedule_failing[10m])) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The scheduled job {{ $labels.schedule }} keeps failing."
          description: The node that runs it logs each error.
