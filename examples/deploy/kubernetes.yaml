# Needs the secret `counters`: see README.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: counters
spec:
  replicas: 3
  selector:
    matchLabels:
      app: counters
  strategy:
    # A new node is ready before an old one drains, so the objects always have somewhere to go. A pod that has never reached its
    # database is not ready, so a release with a wrong DATABASE_URL stops at its first pod.
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: counters
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "4790"
        prometheus.io/path: /metrics
    spec:
      # Longer than LINGER_MS + CLOSE_MS + DRAIN_MS (40 s), with time to leave the cluster and exit. The default is only 30 s.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
      containers:
        - name: app
          image: rollcall-example:1
          ports:
            - name: http
              containerPort: 3000
            - name: probes
              containerPort: 4790
          envFrom:
            - secretRef:
                name: counters
          env:
            - name: ROLLCALL_CLUSTER
              value: counters
            - name: NATS_URL
              value: nats://nats:4222
            - name: HOST
              value: 0.0.0.0
            - name: PORT
              value: "3000"
            - name: PROBE_PORT
              value: "4790"
            # Raise this with each release, so that objects move only once, straight to a new pod.
            - name: DEPLOYMENT
              value: "1"
            - name: LINGER_MS
              value: "5000"
            - name: CLOSE_MS
              value: "5000"
            - name: DRAIN_MS
              value: "30000"
          startupProbe:
            httpGet:
              path: /livez
              port: probes
            periodSeconds: 2
            failureThreshold: 30
          # Not /readyz, or an outage of NATS would restart every pod.
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            periodSeconds: 2
            # The checks give up after 2 s.
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            # No CPU limit: a throttled node misses heartbeats.
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        # `rollcall states import` keeps its input here. Allow more than your largest backup: a pod that exceeds the limit is evicted.
        - name: tmp
          emptyDir:
            sizeLimit: 1Gi
---
# The probe port is not in the Service. Pods can still reach it at the pod's address, unless a NetworkPolicy forbids that.
apiVersion: v1
kind: Service
metadata:
  name: counters
spec:
  selector:
    app: counters
  ports:
    - name: http
      port: 80
      targetPort: http
---
# Evictions drain one node after another.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: counters
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: counters
---
# One NATS server without a login, to try things out. In production, run a cluster of three, with logins and TLS.
# nats.conf has the permissions, including $SYS.REQ.ACCOUNT.PING.CONNZ, which matters with several servers.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: nats
spec:
  replicas: 1
  selector:
    matchLabels:
      app: nats
  strategy:
    # Two unconnected servers at once would split the cluster.
    type: Recreate
  template:
    metadata:
      labels:
        app: nats
    spec:
      containers:
        - name: nats
          image: nats:2.15.1-alpine
          args: ["--http_port", "8222"]
          ports:
            - name: client
              containerPort: 4222
            - name: monitor
              containerPort: 8222
          readinessProbe:
            httpGet:
              path: /healthz
              port: monitor
---
apiVersion: v1
kind: Service
metadata:
  name: nats
spec:
  selector:
    app: nats
  ports:
    - name: client
      port: 4222
