# Increase the version annotation with every schema change, so that peers of different releases do not overwrite each other's CRD.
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
        description: BGPPeer is a router to which nodes advertise LoadBalancer addresses.
        required: [spec]
        properties:
          spec:
            type: object
            required: [address, peerASN, localASN]
            x-kubernetes-validations:
            - rule: "!has(self.sourceAddress) || isIP(self.sourceAddress) && isIP(self.address) && ip(self.sourceAddress).family() == ip(self.address).family()"
              message: sourceAddress must be an address of the node in the router's IP family
            properties:
              address:
                type: string
                maxLength: 45
                description: The router's IPv4 or IPv6 address.
                x-kubernetes-validations:
                - rule: "isIP(self) && ip(self).isGlobalUnicast()"
                  message: write the router's address, such as 192.0.2.1 or 2001:db8::1, and no link-local one
              port: {type: integer, default: 179, minimum: 1, maximum: 65535, description: The router's TCP port.}
              peerASN: {type: integer, format: int64, minimum: 1, maximum: 4294967294, description: The router's AS.}
              localASN: {type: integer, format: int64, minimum: 1, maximum: 4294967294, description: The nodes' AS.}
              sourceAddress:
                type: string
                maxLength: 45
                description: The session's source address, for a BGPPeer that selects one node. If omitted, the node's routing table decides.
              holdTimeSeconds:
                type: integer
                default: 3
                minimum: 3
                maximum: 65535
                description: The BGP hold time, after which a silent session is closed. The router's value applies if it is shorter.
              multihop: {type: boolean, description: Whether a router in another AS may be several hops away (eBGP multihop).}
              passwordKey:
                type: string
                maxLength: 253
                pattern: '^[-._a-zA-Z0-9]+$'
                description: The key of the Secret kube-system/bgp-passwords that has the password for TCP MD5.
              ipFamilies:
                type: array
                maxItems: 2
                items: {type: string, enum: [IPv4, IPv6]}
                description: The IP families to advertise to the router. Empty means both.
              nodeSelector:
                type: object
                x-kubernetes-map-type: atomic
                description: The nodes that peer with the router. Empty means all.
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
