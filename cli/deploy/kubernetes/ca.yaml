apiVersion: v1
kind: Namespace
metadata:
  name: ifrit
  labels: { pod-security.kubernetes.io/enforce: restricted }
---
# The CA writes its fingerprint here. The agents' containers do not start until the fingerprint is present.
apiVersion: v1
kind: ConfigMap
metadata: { name: ifrit-ca }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: ifrit-ca }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: ifrit-ca }
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [ifrit-ca], verbs: [get, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: ifrit-ca }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: ifrit-ca }
subjects: [{ kind: ServiceAccount, name: ifrit-ca }]
---
apiVersion: v1
kind: Service
metadata: { name: ifrit-ca }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: ifrit-ca }
  ports: [{ name: https, port: 8300 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: ifrit-ca }
spec:
  serviceName: ifrit-ca
  replicas: 1 # a second replica would create a separate Ifrit cluster
  selector:
    matchLabels: { app.kubernetes.io/name: ifrit-ca }
  template:
    metadata:
      labels: { app.kubernetes.io/name: ifrit-ca }
    spec:
      serviceAccountName: ifrit-ca
      enableServiceLinks: false # the injected variables would clash with Ifrit's environment variables
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch # otherwise, each remount would make the key group-readable
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: init
          image: ifrit
          args: [ca, init, --if-missing, --dir, /var/lib/ifrit/ca]
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: state, mountPath: /var/lib/ifrit }]
      containers:
        - name: ca
          image: ifrit
          args: [ca, serve]
          env:
            - { name: IFRIT_CA_DIR, value: /var/lib/ifrit/ca }
            - { name: IFRIT_CA_LISTEN, value: "[::]:8300" } # IPv4 and IPv6
            - { name: IFRIT_CA_ADVERTISE, value: "ifrit-ca:8300" }
            - { name: IFRIT_CA_TRUST, value: /etc/ifrit/trust.toml }
            - { name: IFRIT_CA_CONFIG_MAP, value: ifrit-ca }
          readinessProbe: { tcpSocket: { port: 8300 }, periodSeconds: 2 }
          resources:
            requests: { cpu: 20m, memory: 64Mi }
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: state, mountPath: /var/lib/ifrit }
            - { name: trust, mountPath: /etc/ifrit }
      volumes:
        - { name: trust, configMap: { name: ifrit-trust } }
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
