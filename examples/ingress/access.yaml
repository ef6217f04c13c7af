apiVersion: v1
kind: Namespace
metadata:
  name: tripod-ingress
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: ingress}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: tripod-ingress}
rules:
# Traefik reads Secrets in all namespaces, because any Ingress can refer to one for its certificate.
- {apiGroups: [""], resources: [services, secrets, nodes], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
- {apiGroups: [networking.k8s.io], resources: [ingresses], verbs: [patch]} # for the init container
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: tripod-ingress}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tripod-ingress}
subjects:
- {kind: ServiceAccount, name: ingress}
