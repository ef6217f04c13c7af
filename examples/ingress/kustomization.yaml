apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tripod-ingress
resources: [access.yaml, controller.yaml]
# Its name has the hash of its text, so another text makes other pods.
configMapGenerator:
- name: traefik
  files: [traefik.yaml]
# examples/build makes this version.
images:
- name: traefik
  newName: tripod.local/traefik
  newTag: 3.6.12
