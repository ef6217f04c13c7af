# Increase the version annotation with every schema change, so that peers of different releases do not overwrite each other's CRD.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: addresspools.network.tripod.dev
  annotations: {network.tripod.dev/definition: "3"}
spec:
  group: network.tripod.dev
  scope: Cluster
  names: {kind: AddressPool, listKind: AddressPoolList, plural: addresspools, singular: addresspool}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Addresses, type: string, jsonPath: .spec.addresses}
    - {name: Announce, type: string, jsonPath: .spec.announce}
    - {name: Assigned, type: integer, jsonPath: .status.assigned}
    - {name: Class, type: string, jsonPath: .spec.loadBalancerClass, priority: 1}
    - {name: Problem, type: string, jsonPath: .status.problem}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        description: AddressPool provides IP addresses for Services of type LoadBalancer.
        required: [spec]
        properties:
          spec:
            type: object
            required: [addresses]
            x-kubernetes-validations:
            - rule: "!has(self.bgp) || 'BGP' in self.announce"
              message: "bgp has no effect unless the pool is announced by it: write announce: [BGP]"
            properties:
              addresses:
                type: array
                minItems: 1
                maxItems: 64
                description: Ranges (192.0.2.100-192.0.2.120), CIDRs (192.0.2.128/28) and single addresses that no machine uses.
                items:
                  type: string
                  maxLength: 100
                  x-kubernetes-validations:
                  - rule: "self.contains('/') ? isCIDR(self.trim()) : self.split('-').size() <= 2 && self.split('-').all(a, isIP(a.trim()))"
                    message: write 192.0.2.100-192.0.2.120, 192.0.2.128/28 or 192.0.2.7
              autoAssign:
                type: boolean
                default: true
                description: Whether addresses are assigned to Services that request neither this pool nor one of its addresses.
              namespaces:
                type: array
                maxItems: 1000
                items: {type: string, maxLength: 63}
                description: The namespaces whose Services may use the pool. Empty means all.
              loadBalancerClass:
                type: string
                maxLength: 316
                description: The pool serves Services of this class. Empty means Services without a class.
              announce:
                type: array
                default: [Segment]
                minItems: 1
                maxItems: 2
                items: {type: string, enum: [Segment, BGP]}
                description: Segment announces an address from one node with ARP and NDP. BGP advertises it from many nodes to the BGPPeers.
              bgp:
                type: object
                properties:
                  peers:
                    type: array
                    maxItems: 1000
                    items: {type: string, maxLength: 253}
                    description: The BGPPeers to advertise to. Empty means all.
                  communities:
                    type: array
                    maxItems: 32
                    description: Standard (64512:100) and large (4200000000:1:2) communities of the routes.
                    items:
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                      - rule: "self.matches('^[0-9]{1,10}(:[0-9]{1,10}){1,2}$') && self.split(':').all(n, int(n) <= (self.split(':').size() == 2 ? 65535 : 4294967295))"
                        message: write two numbers of 16 bits (64512:100), or three of 32
                  localPreference:
                    type: integer
                    format: int64
                    minimum: 0
                    maximum: 4294967295
                    description: The local preference, which is only sent to routers in the nodes' own AS (iBGP). The default is 100.
          status:
            type: object
            properties:
              assigned: {type: integer, format: int64, description: The number of addresses that are assigned to Services.}
              outside:
                type: array
                items: {type: string}
                description: Services that keep an address which was removed from the pool, each with that address.
              problem: {type: string, description: What is wrong with the pool.}
