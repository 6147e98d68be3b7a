# Three nodes with TLS. docs/operating/deploying.md says how to make the image
# and the Secret `quorate-certs`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
data:
  node.toml: |
    folder = "/var/lib/quorate/data"
    nodes = ["quorate-0.quorate:7000", "quorate-1.quorate:7000", "quorate-2.quorate:7000"]
    listen = "0.0.0.0:7000"
    tls = "/etc/quorate/certs"
    status = "0.0.0.0:9464"
    backup_folder = "/var/lib/quorate/backups"
    log_format = "json"
---
# Gives the pods their names. They need them to become ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: cluster, port: 7000, targetPort: cluster}
    - {name: status, port: 9464, targetPort: status}
---
# Leads clients to a node that can commit.
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
spec:
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: cluster, port: 7000, targetPort: cluster}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate
  replicas: 3
  # No pod becomes ready alone, so none may wait for the one before it.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and with Parallel it deletes a pod while another
  # is down. Evict the pods instead, as deploying.md shows: that respects the budget.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      automountServiceAccountToken: false
      # The links would be variables that begin with QUORATE_, as the command's own do.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: quorate}
      containers:
        - name: quorate
          image: quorate:0.4.0
          args: [serve, /etc/quorate/settings/node.toml]
          ports:
            - {name: cluster, containerPort: 7000}
            - {name: status, containerPort: 9464}
          # Not /health: without a quorum that fails on all nodes, and no restart helps.
          livenessProbe:
            httpGet: {path: /, port: status}
            timeoutSeconds: 5
            failureThreshold: 6
          # It also fails while this node's vote does not count, so that no other pod is evicted.
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
            timeoutSeconds: 3
          # Records and indexes get a third of the memory. A throttled leader would cause elections,
          # so the processor has no limit.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: settings, mountPath: /etc/quorate/settings, readOnly: true}
            - {name: certs, mountPath: /etc/quorate/certs, readOnly: true}
      volumes:
        - name: settings
          configMap: {name: quorate}
        - name: certs
          secret: {secretName: quorate-certs, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
