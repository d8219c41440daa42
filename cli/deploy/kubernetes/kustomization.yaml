# A CA, and a Deployment with the agent as a sidecar. See "Kubernetes" in docs/agent/deployment.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ifrit # if you change the namespace, change it in trust.toml too
resources: [ca.yaml, web.yaml]
images:
  - { name: ifrit, newName: registry.example/ifrit, newTag: 0.4.0 }
configMapGenerator:
  # The name has no hash suffix, so that editing the rules does not restart the CA. The CA rereads the file.
  - { name: ifrit-trust, files: [trust.toml], options: { disableNameSuffixHash: true } }
