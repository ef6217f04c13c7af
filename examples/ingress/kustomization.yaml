apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tripod-ingress
resources: [access.yaml, controller.yaml, tls-only.yaml]
# The ConfigMap's name includes a hash of its content, so a change to it replaces the pods.
configMapGenerator:
- name: traefik
  files: [traefik.yaml]
