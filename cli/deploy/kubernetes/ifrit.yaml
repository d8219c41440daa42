# Five agents as a StatefulSet. Each pod stores its identity on its volume. Run the CA elsewhere,
# for example under systemd on a separate host, because anyone who controls it controls the network.
# Members need it only for enrolment and renewal.
#
#   ifrit ca invite --dir ca --uses 5 |
#       kubectl create secret generic ifrit-invite --from-file=invite=/dev/stdin
#   kubectl apply -f ifrit.yaml
#   kubectl exec ifrit-0 -- ifrit members
#
# Build the image with ../docker/Dockerfile, push it to your registry, and set `image` below. This
# file is validated against the Kubernetes schemas, but has never run on a cluster.
apiVersion: v1
kind: Service
metadata:
  name: ifrit
  labels: { app.kubernetes.io/name: ifrit }
spec:
  # Headless, so that each pod has a DNS name that other pods can use as a seed even before it has
  # joined.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: ifrit }
  ports:
    - { name: members, port: 8301, protocol: UDP }
    - { name: metrics, port: 8390, protocol: TCP }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ifrit
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: ifrit }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ifrit
  labels: { app.kubernetes.io/name: ifrit }
spec:
  serviceName: ifrit
  replicas: 5
  # Start all pods in parallel. Updates still roll one pod at a time and wait for each to join.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: { app.kubernetes.io/name: ifrit }
  template:
    metadata:
      labels: { app.kubernetes.io/name: ifrit }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8390"
    spec:
      automountServiceAccountToken: false
      # Prevents Kubernetes from injecting variables that start with IFRIT_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Prevents a remount from making the key group-readable.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: ifrit }
      containers:
        - name: agent
          image: registry.example/ifrit:0.1.0
          args: [agent]
          env:
            # The agent creates this directory with mode 0700.
            - { name: IFRIT_DIR, value: /var/lib/ifrit/member }
            - { name: IFRIT_SEED_ADDR, value: "ifrit-0.ifrit:8301,ifrit-1.ifrit:8301,ifrit-2.ifrit:8301" }
            - { name: IFRIT_METRICS, value: "0.0.0.0:8390" }
            # To offer a service from another container of this pod, create the invite with
            # `--role web` and add: { name: IFRIT_SERVICE, value: "web:8080/health" }
            # To serve lookups to those containers, add: { name: IFRIT_DNS, value: "8600" }
            - name: IFRIT_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: IFRIT_JOIN
              valueFrom:
                # The secret can be deleted once all pods have enrolled.
                secretKeyRef: { name: ifrit-invite, key: invite, optional: true }
          ports:
            - { name: members, containerPort: 8301, protocol: UDP }
            - { name: metrics, containerPort: 8390, protocol: TCP }
          # Allows time for an enrolling agent to wait for the CA.
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 5
            failureThreshold: 36
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          # Under a CPU limit that is too low, peers report the agent down.
          resources:
            requests: { cpu: 20m, memory: 32Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: state, mountPath: /var/lib/ifrit }
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
