# The annotation grows with each change, so that peers of two releases do not undo each other's.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: bgppeers.network.tripod.dev
  annotations: {network.tripod.dev/definition: "1"}
spec:
  group: network.tripod.dev
  scope: Cluster
  names: {kind: BGPPeer, listKind: BGPPeerList, plural: bgppeers, singular: bgppeer}
  versions:
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Address, type: string, jsonPath: .spec.address}
    - {name: Peer-ASN, type: integer, jsonPath: .spec.peerASN}
    - {name: Local-ASN, type: integer, jsonPath: .spec.localASN}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        type: object
        description: BGPPeer is a router that nodes tell of the addresses of load balancers.
        required: [spec]
        properties:
          spec:
            type: object
            required: [address, peerASN, localASN]
            x-kubernetes-validations:
            - rule: "!has(self.sourceAddress) || isIP(self.sourceAddress) && isIP(self.address) && ip(self.sourceAddress).family() == ip(self.address).family()"
              message: sourceAddress is an address of the node, of the router's family
            properties:
              address:
                type: string
                maxLength: 45
                description: The router's address, of either family.
                x-kubernetes-validations:
                - rule: "isIP(self) && ip(self).isGlobalUnicast()"
                  message: write the router's address, such as 192.0.2.1 or 2001:db8::1, and no link-local one
              port: {type: integer, default: 179, minimum: 1, maximum: 65535, description: The router's TCP port.}
              peerASN: {type: integer, format: int64, minimum: 1, maximum: 4294967294, description: The router's AS.}
              localASN: {type: integer, format: int64, minimum: 1, maximum: 4294967294, description: The nodes' AS.}
              sourceAddress:
                type: string
                maxLength: 45
                description: The address that the session comes from, for a BGPPeer of one node. Without it the node's routes decide.
              holdTimeSeconds:
                type: integer
                default: 3
                minimum: 3
                maximum: 65535
                description: After how long a silence either side gives the other up. The router's counts if it is shorter.
              multihop: {type: boolean, description: Whether a router of another AS may be beyond other routers.}
              passwordKey:
                type: string
                maxLength: 253
                pattern: '^[-._a-zA-Z0-9]+$'
                description: The key of the Secret kube-system/bgp-passwords that has the password for TCP MD5.
              ipFamilies:
                type: array
                maxItems: 2
                items: {type: string, enum: [IPv4, IPv6]}
                description: The families of the addresses that the router is told of. Empty is both.
              nodeSelector:
                type: object
                x-kubernetes-map-type: atomic
                description: The nodes that speak to the router. Empty is all.
                properties:
                  matchLabels:
                    type: object
                    additionalProperties: {type: string, maxLength: 63}
                  matchExpressions:
                    type: array
                    maxItems: 64
                    items:
                      type: object
                      required: [key, operator]
                      x-kubernetes-validations:
                      - rule: "(self.operator in ['In', 'NotIn']) == (has(self.values) && self.values.size() > 0)"
                        message: In and NotIn have values, Exists and DoesNotExist have none
                      properties:
                        key: {type: string, maxLength: 317}
                        operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                        values:
                          type: array
                          items: {type: string, maxLength: 63}
