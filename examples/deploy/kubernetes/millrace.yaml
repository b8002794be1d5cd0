# Three nodes, each with its own volume. See broker/docs/operate/install.md for the Secret.

# The nodes find each other by it, also before they are ready: a cluster forms when all of them have met.
apiVersion: v1
kind: Service
metadata:
  name: millrace-peers
  labels: {app: millrace}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: millrace}
  ports:
    - {name: peers, port: 7441}
---
# Clients ask any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: millrace
  labels: {app: millrace}
spec:
  selector: {app: millrace}
  ports:
    - {name: http, port: 7440}
---
# Two of three nodes are a majority: drains of machines take one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: millrace
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: millrace}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: millrace
  labels: {app: millrace}
spec:
  serviceName: millrace-peers
  replicas: 3
  # All nodes at once: the first one is not ready before it has met the others.
  podManagementPolicy: Parallel
  # Nodes are numbered from 1, and so are the pods.
  ordinals: {start: 1}
  selector:
    matchLabels: {app: millrace}
  template:
    metadata:
      labels: {app: millrace}
    spec:
      # Enough to drain, to hand the leaders over, and to make everything durable.
      terminationGracePeriodSeconds: 75
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: millrace}
      containers:
        - name: millrace
          image: ghcr.io/OWNER/millrace:VERSION  # set both, or name your own image
          env:
            - name: MILLRACE_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # The first members. Later pods join through the first one.
            - name: MILLRACE_CLUSTER
              value: >-
                1=millrace-1.millrace-peers:7441,2=millrace-2.millrace-peers:7441,3=millrace-3.millrace-peers:7441
            - {name: MILLRACE_JOIN, value: "millrace-1.millrace-peers:7441"}
            - {name: MILLRACE_ADVERTISE, value: "millrace-$(MILLRACE_NODE).millrace-peers:7441"}
            - {name: MILLRACE_PEER_CA, value: /etc/millrace/ca.pem}
            - {name: MILLRACE_PEER_CERT, value: /etc/millrace/node-$(MILLRACE_NODE).pem}
            - {name: MILLRACE_PEER_KEY, value: /etc/millrace/node-$(MILLRACE_NODE)-key.pem}
            - {name: MILLRACE_OPERATOR_TOKENS, value: /etc/millrace/operator-token}
            - {name: MILLRACE_TOKEN_FILE, value: /etc/millrace/operator-token}
            - {name: MILLRACE_SHARED_SECRETS, value: /etc/millrace/shared-secrets}
            # SIGTERM arrives while the Service still routes to the pod: keep serving until it has stopped.
            - {name: MILLRACE_DRAIN_SECONDS, value: "10"}
            - {name: MILLRACE_LOG_FORMAT, value: json}
          ports:
            - {name: http, containerPort: 7440}
            - {name: peers, containerPort: 7441}
          # A broker that applies a long log again may take minutes to answer.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/millrace, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: millrace, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
