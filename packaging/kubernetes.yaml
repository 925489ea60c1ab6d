# One secured standalone broker with a persistent volume. Clients connect to hqueue://hqueue:9190.
# First create the secret hqueue-security, as docs/kubernetes.md shows.
apiVersion: v1
kind: Service
metadata:
  name: hqueue
spec:
  clusterIP: None
  # One queue that cannot be written makes the broker unready. The others, and the commands that repair it, must stay reachable.
  publishNotReadyAddresses: true
  selector: {app: hqueue}
  ports:
    - {name: thrift, port: 9190}
    - {name: http, port: 9191}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: hqueue
spec:
  serviceName: hqueue
  # Standalone brokers share nothing, so more replicas would not form a cluster.
  replicas: 1
  selector:
    matchLabels: {app: hqueue}
  template:
    metadata:
      labels: {app: hqueue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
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
            - standalone
            - --data=/var/lib/hqueue/data
            - --security=/etc/hqueue/security
            - --listen=0.0.0.0:9190
            - --http=0.0.0.0:9191
          ports:
            - {name: thrift, containerPort: 9190}
            - {name: http, containerPort: 9191}
          # The broker's --memory-limit defaults to 75% of the container's.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          # Recovery after a crash may have to rebuild the index.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/hqueue}
            - {name: security, mountPath: /etc/hqueue/security, readOnly: true}
      volumes:
        - name: security
          secret: {secretName: hqueue-security, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
