# Traefik serves an Ingress on both ports unless an annotation names its entry points. This policy limits an Ingress with
# a tls section to port 443. The init container in controller.yaml does the same for those that are older than the policy.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: tripod-ingress-tls-only}
spec:
  reinvocationPolicy: IfNeeded
  matchConstraints:
    resourceRules:
    - {apiGroups: [networking.k8s.io], apiVersions: [v1], resources: [ingresses], operations: [CREATE, UPDATE]}
  matchConditions:
  - name: has-tls
    expression: has(object.spec.tls) && size(object.spec.tls) > 0
  - name: is-for-traefik
    expression: object.spec.?ingressClassName.orValue(object.metadata.?annotations[?'kubernetes.io/ingress.class'].orValue('')) in ['', 'traefik']
  - name: names-no-entry-points
    expression: object.metadata.?annotations[?'traefik.ingress.kubernetes.io/router.entrypoints'].orValue('') == ''
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: "Object{metadata: Object.metadata{annotations: {'traefik.ingress.kubernetes.io/router.entrypoints': 'websecure'}}}"
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: tripod-ingress-tls-only}
spec: {policyName: tripod-ingress-tls-only}
