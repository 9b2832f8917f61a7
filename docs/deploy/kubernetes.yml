# Two relays on one PostgreSQL. They need a Secret "outboxd" with the keys "database" (the URL) and "admin-token", and the
# plugins, as made by: kubectl create configmap outboxd-plugins --from-file=webhook.wasm --from-file=webhook.toml
# (a ConfigMap holds 1 MiB; for larger plugins, use kustomization.yml). Relays notice changed plugins without a
# restart. After a change of settings: kubectl rollout restart deployment outboxd
# A new image may need "outboxd migrate" first, with the deployment scaled to 0: see docs/guides/upgrading.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: outboxd
data:
  outboxd.toml: |
    database = { env = "OUTBOXD_DATABASE_URL" }
    plugins = "/plugins"
    admin = "0.0.0.0:8787"
    admin_token = { env = "OUTBOXD_ADMIN_TOKEN" }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outboxd
spec:
  replicas: 2
  selector:
    matchLabels: { app: outboxd }
  template:
    metadata:
      labels: { app: outboxd }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8787"
    spec:
      # Longer than relay.grace (25s).
      terminationGracePeriodSeconds: 40
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: outboxd
          image: outboxd:0.8.0
          # A pod is ready only with a live version of every plugin, so a broken one stops the rollout.
          args: [run, --require-plugins]
          ports:
            - { name: admin, containerPort: 8787 }
          env:
            - name: OUTBOXD_DATABASE_URL
              valueFrom: { secretKeyRef: { name: outboxd, key: database } }
            - name: OUTBOXD_ADMIN_TOKEN
              valueFrom: { secretKeyRef: { name: outboxd, key: admin-token } }
          # Checks only the process, since a restart would not fix a database outage.
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 5
            failureThreshold: 60
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
          # Python plugins need 1Gi: see docs/guides/production.md#memory. A backlog may use all of the limit, so request as much.
          resources:
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            # Mount whole directories, because files mounted with subPath are never updated.
            - { name: configuration, mountPath: /etc/outboxd, readOnly: true }
            - { name: plugins, mountPath: /plugins, readOnly: true }
            - { name: cache, mountPath: /tmp }
      volumes:
        - name: configuration
          configMap: { name: outboxd }
        - name: plugins
          configMap: { name: outboxd-plugins }
        - name: cache
          emptyDir: {}
