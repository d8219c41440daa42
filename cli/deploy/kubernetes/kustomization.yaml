# A CA, and a Deployment with the agent as a sidecar. See "Kubernetes" in OPERATING.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ifrit # also in trust.toml
resources: [ca.yaml, web.yaml]
images:
  - { name: ifrit, newName: registry.example/ifrit, newTag: 0.3.0 }
configMapGenerator:
  # The CA reads changes without a restart.
  - { name: ifrit-trust, files: [trust.toml], options: { disableNameSuffixHash: true } }
