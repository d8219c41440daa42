apiVersion: v1
kind: ServiceAccount
metadata: { name: web }
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 3
  selector:
    matchLabels: { app.kubernetes.io/name: web }
  template:
    metadata:
      labels: { app.kubernetes.io/name: web }
      annotations:
        kubectl.kubernetes.io/default-container: agent
        prometheus.io/scrape: "true"
        prometheus.io/port: "8390"
    spec:
      serviceAccountName: web
      enableServiceLinks: false # the injected variables would clash with Ifrit's environment variables
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: web }
      containers:
        # Replace this with your application. It can look services up at 127.0.0.1:8500.
        - name: app
          image: busybox:1.37
          command: [busybox, sh, -c, "trap exit TERM; busybox httpd -f -p 8080 -h /tmp & wait"]
          # Keep serving while the agent withdraws the instance and waits 5 s for proxies to stop using it.
          lifecycle: { preStop: { sleep: { seconds: 10 } } }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
        # The agent must get SIGTERM before the application stops. A sidecar in initContainers would get it
        # only afterwards, so the agent is an ordinary container.
        - name: agent
          image: ifrit
          args: [agent]
          env:
            - { name: IFRIT_SERVICE, value: "web:8080" }
            - { name: IFRIT_CONSUL_API, value: "8500" }
            - { name: IFRIT_DIR, value: /var/lib/ifrit/member }
            - { name: IFRIT_LISTEN, value: "[::]:8301" } # IPv4 and IPv6
            - { name: IFRIT_METRICS, value: "[::]:8390" }
            - { name: IFRIT_CA, value: "ifrit-ca:8300" }
            - { name: IFRIT_TOKEN_FILE, value: /var/run/secrets/ifrit/token }
            - name: IFRIT_FINGERPRINT
              valueFrom:
                configMapKeyRef: { name: ifrit-ca, key: fingerprint }
          ports:
            - { name: members, containerPort: 8301, protocol: UDP }
            - { name: metrics, containerPort: 8390 }
          livenessProbe: { httpGet: { path: /healthz, port: metrics }, periodSeconds: 20, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: metrics }, periodSeconds: 2, timeoutSeconds: 5 }
          # There is no CPU limit, because peers report an agent down if it is throttled too much.
          resources:
            requests: { cpu: 20m, memory: 32Mi }
            limits: { memory: 256Mi }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: ifrit-state, mountPath: /var/lib/ifrit }
            - { name: ifrit-token, mountPath: /var/run/secrets/ifrit }
      volumes:
        - { name: ifrit-state, emptyDir: {} }
        - name: ifrit-token
          projected:
            sources: [{ serviceAccountToken: { path: token, audience: ifrit, expirationSeconds: 600 } }]
