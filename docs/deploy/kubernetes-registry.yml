# A patch for the Deployment in kubernetes.yml, which adds a sidecar that pulls the plugins from an OCI registry. It needs Kubernetes 1.29
# or later. See docs/guides/deploying-plugins.md#hot-reload-on-kubernetes.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outboxd
spec:
  template:
    spec:
      initContainers:
        - name: pull-plugins
          image: ghcr.io/oras-project/oras:v1.3.6
          # This makes it a sidecar, which keeps running.
          restartPolicy: Always
          command: [sh, /script/pull-plugins.sh, registry.example.com/shop/plugins:production, /plugins]
          args: [--registry-config, /registry/.dockerconfigjson]
          # The relay starts only after the first pull.
          startupProbe:
            exec: { command: [test, -e, /plugins/current] }
            periodSeconds: 2
            failureThreshold: 150
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 128Mi }
          securityContext:
            # The relay's user.
            runAsUser: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: plugins, mountPath: /plugins }
            - { name: downloads, mountPath: /tmp }
            - { name: script, mountPath: /script, readOnly: true }
            - { name: registry, mountPath: /registry, readOnly: true }
      containers:
        - name: outboxd
          env:
            - { name: OUTBOXD_PLUGINS, value: /plugins/current }
      volumes:
        - { name: plugins, configMap: null, emptyDir: {} }
        - { name: downloads, emptyDir: {} }
        - { name: script, configMap: { name: pull-plugins } }
        - { name: registry, secret: { secretName: plugin-registry } }
