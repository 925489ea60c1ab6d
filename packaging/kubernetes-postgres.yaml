# Two secured brokers on your PostgreSQL, and Python workers for the queue `jobs`.
# First create the three secrets, as docs/kubernetes.md shows.
apiVersion: v1
kind: Service
metadata:
  name: hqueue
spec:
  clusterIP: None
  # One queue that cannot be opened makes a broker unready. The others, and the commands that repair it, must stay reachable.
  publishNotReadyAddresses: true
  selector: {app: hqueue}
  ports:
    - {name: thrift, port: 9190}
    - {name: http, port: 9191}
---
# Each broker advertises a Service of its own. A pod's address changes when it is replaced, and DNS caches would keep the old one.
apiVersion: v1
kind: Service
metadata:
  name: hqueue-0
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: hqueue-0}
  ports:
    - {name: thrift, port: 9190}
    - {name: http, port: 9191}
---
apiVersion: v1
kind: Service
metadata:
  name: hqueue-1
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: hqueue-1}
  ports:
    - {name: thrift, port: 9190}
    - {name: http, port: 9191}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: hqueue
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: hqueue}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hqueue
spec:
  serviceName: hqueue
  replicas: 2
  # Either broker can start while the other is down. An update still replaces one at a time.
  podManagementPolicy: Parallel
  # Lets workers attach to a new broker before an update stops the other one.
  minReadySeconds: 30
  selector:
    matchLabels: {app: hqueue}
  template:
    metadata:
      labels: {app: hqueue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A broker waits up to 8 s for calls in flight, and hands over its partitions.
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: hqueue}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: broker
          # Load or build the image (docs/install.md), and push it to your registry.
          image: hqueue:0.2.0
          args:
            - broker
            - --data=/var/lib/hqueue/data
            - --security=/etc/hqueue/security
            - --listen=0.0.0.0:9190
            - --http=0.0.0.0:9191
            - --advertise=$(POD_NAME).$(NAMESPACE).svc:9190
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: HQUEUE_POSTGRES
              valueFrom:
                secretKeyRef: {name: hqueue-postgres, key: url}
            - {name: PGPASSFILE, value: /etc/hqueue/postgres/password}
            - {name: PGSSLMODE, value: verify-full}
            - {name: PGSSLROOTCERT, value: /etc/hqueue/postgres/ca.pem}
          ports:
            - {name: thrift, containerPort: 9190}
            - {name: http, containerPort: 9191}
          # The broker's --memory-limit defaults to 75% of the container's.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          # The probes need neither TLS nor a token. /healthz passes while the database is down, so an outage restarts no broker.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 5
          # Opening thousands of queues can take minutes.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 300
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/hqueue}
            - {name: security, mountPath: /etc/hqueue/security, readOnly: true}
            - {name: postgres, mountPath: /etc/hqueue/postgres, readOnly: true}
      volumes:
        - name: security
          secret: {secretName: hqueue-security, defaultMode: 0440}
        - name: postgres
          secret: {secretName: hqueue-postgres, defaultMode: 0440}
  # The volume holds no messages. It keeps the broker's identity, and lets it notice a database that was replaced or has lost messages.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
spec:
  # Remove this line if an autoscaler sets the number (docs/scaling.md).
  replicas: 2
  # An old worker stops only once a new one is ready, so a release that cannot start replaces none.
  strategy:
    rollingUpdate: {maxUnavailable: 0}
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # --drain-timeout, the 20 s that a child process may take to exit, and 10 s to spare.
      terminationGracePeriodSeconds: 150
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          # Your application's image, with the Python SDK, sh and find.
          image: registry.example.com/shop:1.0
          # Do not wrap the command in a shell, which may not pass SIGTERM on.
          command: [python, -m, hqueue_sdk.tasks, "shop:tasks"]
          args:
            - --processes=2
            # The longest job that a deployment should not interrupt, in seconds.
            - --drain-timeout=120
            - --health-file=/tmp/worker
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - {name: HQUEUE_CONNECT, value: "hqueue://hqueue-0.$(NAMESPACE).svc:9190,hqueue-1.$(NAMESPACE).svc:9190"}
            - {name: HQUEUE_TLS_CA, value: /etc/hqueue/client/ca.pem}
            - {name: HQUEUE_TOKEN_FILE, value: /etc/hqueue/client/token}
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          readinessProbe:
            exec:
              command: [sh, -c, 'test -n "$(find /tmp/worker -mmin -1)"']
            timeoutSeconds: 5
          # The file also ages while no broker serves. Ten minutes outlast a failover of the database, and a slow start.
          livenessProbe:
            exec:
              command: [sh, -c, 'test -n "$(find /tmp/worker -mmin -1)"']
            timeoutSeconds: 5
            periodSeconds: 30
            failureThreshold: 20
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: client, mountPath: /etc/hqueue/client, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: client
          secret: {secretName: hqueue-worker, defaultMode: 0440}
