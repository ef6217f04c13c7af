# Fields and limits are those of sigs.k8s.io/network-policy-api, experimental channel: v1alpha2 of its v0.2.0, and v1beta1 of
# v0.3.1, which has the same. v1alpha2 is stored, so that the definition of either release can be applied over this one.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusternetworkpolicies.policy.networking.k8s.io
  annotations:
    # The API server requires a link to the API review for every group under k8s.io.
    api-approved.kubernetes.io: https://github.com/kubernetes-sigs/network-policy-api/pull/347
spec:
  group: policy.networking.k8s.io
  scope: Cluster
  names: {kind: ClusterNetworkPolicy, listKind: ClusterNetworkPolicyList, plural: clusternetworkpolicies, singular: clusternetworkpolicy}
  versions:
  - name: v1alpha2
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns: &columns
    - {name: Tier, type: string, jsonPath: .spec.tier}
    - {name: Priority, type: integer, jsonPath: .spec.priority}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Problem, type: string, jsonPath: '.status.conditions[?(@.type=="network.tripod.dev/Flawed")].message'}
    schema: &schema
      openAPIV3Schema:
        type: object
        description: ClusterNetworkPolicy holds rules for pods in any namespace, which are evaluated before or after NetworkPolicies.
        required: [spec]
        properties:
          spec:
            type: object
            required: [priority, subject, tier]
            properties:
              tier:
                type: string
                enum: [Admin, Baseline]
                description: Admin is evaluated before NetworkPolicies. Baseline applies if no NetworkPolicy isolates the pod.
              priority: {type: integer, format: int32, minimum: 0, maximum: 1000, description: "Within a tier, policies are evaluated by ascending priority, then by name."}
              subject: &podsOrNamespaces
                type: object
                description: Selects pods by namespace, or by namespace and pod labels. Host-network pods are never selected.
                minProperties: 1
                maxProperties: 1
                properties:
                  namespaces: &selector
                    type: object
                    description: Selects by labels; an empty one selects all.
                    x-kubernetes-map-type: atomic
                    properties:
                      matchLabels: {type: object, additionalProperties: {type: string}}
                      matchExpressions:
                        type: array
                        items:
                          type: object
                          required: [key, operator]
                          properties:
                            key: {type: string}
                            operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                            values: {type: array, items: {type: string}}
                  pods: &pods
                    type: object
                    required: [podSelector]
                    properties: {namespaceSelector: *selector, podSelector: *selector}
              ingress:
                type: array
                description: Rules for connections to the subject. The first matching rule applies.
                maxItems: 25
                items:
                  type: object
                  required: [action, from]
                  properties:
                    name: &name {type: string, maxLength: 100, description: The name of the rule in the output of `noded why connection`.}
                    action: &action {type: string, enum: [Accept, Deny, Pass], description: Accept and Deny decide; Pass leaves it to the next tier.}
                    from: {type: array, minItems: 1, maxItems: 25, items: *podsOrNamespaces}
                    protocols: &protocols
                      type: array
                      description: The destination ports. If omitted, the rule matches all protocols.
                      minItems: 1
                      maxItems: 25
                      items:
                        type: object
                        minProperties: 1
                        maxProperties: 1
                        properties:
                          destinationNamedPort: {type: string, description: The name of a container port in the destination pod.}
                          tcp: &ports
                            type: object
                            minProperties: 1
                            properties:
                              destinationPort:
                                type: object
                                minProperties: 1
                                maxProperties: 1
                                properties:
                                  number: &port {type: integer, format: int32, minimum: 1, maximum: 65535}
                                  range:
                                    type: object
                                    required: [end, start]
                                    properties: {start: *port, end: *port}
                                    x-kubernetes-validations:
                                    - {rule: self.end > self.start, message: end is not above start; write one port as number}
                          udp: *ports
                          sctp: *ports
              egress:
                type: array
                description: Rules for connections from the subject. The first matching rule applies.
                maxItems: 25
                items:
                  type: object
                  required: [action, to]
                  x-kubernetes-validations:
                  - rule: "!has(self.protocols) || self.protocols.all(p, !has(p.destinationNamedPort)) || self.to.all(t, has(t.pods) || has(t.namespaces))"
                    message: only pods have ports with names; give other peers a rule of their own
                  properties:
                    name: *name
                    action: *action
                    protocols: *protocols
                    to:
                      type: array
                      minItems: 1
                      maxItems: 25
                      items:
                        type: object
                        minProperties: 1
                        maxProperties: 1
                        properties:
                          namespaces: *selector
                          pods: *pods
                          nodes: *selector
                          networks:
                            type: array
                            description: CIDRs. They also match the addresses of pods and nodes.
                            minItems: 1
                            maxItems: 25
                            x-kubernetes-list-type: set
                            items:
                              type: string
                              maxLength: 43
                              x-kubernetes-validations:
                              - {rule: isCIDR(self), message: "write 192.0.2.0/24 or 2001:db8::/32"}
                          domainNames:
                            type: array
                            description: Not enforced. An Accept rule with domain names matches nothing, and any other rule with them denies everything.
                            minItems: 1
                            maxItems: 25
                            x-kubernetes-list-type: set
                            items: {type: string}
          status:
            type: object
            properties:
              conditions:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [type]
                items:
                  type: object
                  required: [lastTransitionTime, message, reason, status, type]
                  properties:
                    type: {type: string}
                    status: {type: string}
                    reason: {type: string}
                    message: {type: string}
                    observedGeneration: {type: integer, format: int64}
                    lastTransitionTime: {type: string, format: date-time}
  - {name: v1beta1, served: true, storage: false, subresources: {status: {}}, additionalPrinterColumns: *columns, schema: *schema}
