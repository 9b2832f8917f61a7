# The Kubernetes example with plugins from an OCI registry. See docs/guides/deploying-plugins.md#hot-reload-on-kubernetes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - kubernetes.yml
patches:
  - path: kubernetes-registry.yml
configMapGenerator:
  - name: pull-plugins
    files: [pull-plugins.sh]
