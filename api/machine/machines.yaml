# Increase the version annotation with every schema change, so that peers of different releases do not overwrite each other's CRD.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: machines.tripod.dev
  annotations: {tripod.dev/definition: "1"}
spec:
  group: tripod.dev
  scope: Cluster
  names: {kind: Machine, listKind: MachineList, plural: machines, singular: machine}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Method, type: string, jsonPath: .status.method}
    - {name: Power, type: string, jsonPath: .status.power}
    - {name: Autoscale, type: boolean, jsonPath: .spec.autoscale}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Reason, type: string, jsonPath: .status.reason, priority: 1}
    - {name: Problem, type: string, jsonPath: .status.problem}
    schema:
      openAPIV3Schema:
        type: object
        description: Machine describes the power control and the location of the host behind the Node of the same name.
        required: [spec]
        properties:
          spec:
            type: object
            description: The host's description. It has no desired power state; use `controld node power`.
            x-kubernetes-validations:
            - rule: "(has(self.redfish) ? 1 : 0) + (has(self.ipmi) ? 1 : 0) + (has(self.wakeOnLAN) ? 1 : 0) <= 1"
              message: set only one of redfish, ipmi and wakeOnLAN
            - rule: "!self.autoscale || has(self.redfish) || has(self.ipmi) || has(self.wakeOnLAN)"
              message: autoscale needs one of redfish, ipmi and wakeOnLAN
            properties:
              redfish:
                type: object
                description: A BMC that is reached with Redfish over HTTPS, by default on port 443.
                required: [address, username, passwordKey]
                properties:
                  address: &address
                    type: string
                    maxLength: 260
                    description: The BMC's IP address or host name, with an optional port.
                    x-kubernetes-validations:
                    - rule: "isIP(self) || self.matches(r'^([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\])(:[0-9]{1,5})?$')"
                      message: write an address such as 192.0.2.21 or bmc.example:8443, without a scheme or path
                  username:
                    type: string
                    minLength: 1
                    maxLength: 256
                    description: An account on the BMC that has the Operator role.
                  passwordKey: &passwordKey
                    type: string
                    pattern: "^[-._a-zA-Z0-9]{1,253}$"
                    description: The key of the account's password in the Secret bmc-passwords in kube-system.
                  fingerprint:
                    type: string
                    maxLength: 200
                    description: The SHA-256 fingerprint of the BMC's certificate. Until it matches, no password is sent, and the status shows the fingerprint that was seen.
                    x-kubernetes-validations:
                    - rule: "self.matches('^[0-9A-Fa-f]{2}(:?[0-9A-Fa-f]{2}){31}$')"
                      message: write the 64 hexadecimal digits of a SHA-256 fingerprint, with or without colons
                  system:
                    type: string
                    maxLength: 256
                    description: The host's ID under /redfish/v1/Systems. It is required only if the BMC has several systems.
              ipmi:
                type: object
                description: A BMC that is reached with IPMI 2.0, by default on UDP port 623.
                required: [address, username, passwordKey]
                properties:
                  address: *address
                  username:
                    type: string
                    minLength: 1
                    maxLength: 16
                    description: An account on the BMC that has the Operator privilege level.
                  passwordKey: *passwordKey
                  cipherSuite:
                    type: integer
                    enum: [17, 3]
                    description: The only cipher suite to use. By default, 17 is tried first and then 3.
              wakeOnLAN:
                type: object
                description: A host without a BMC. A broadcast wakes it, and noded shuts it down. It cannot be fenced by power.
                required: [mac]
                properties:
                  mac:
                    type: string
                    maxLength: 64
                    description: The MAC address of the interface that wakes the host.
                    x-kubernetes-validations:
                    - rule: "self.matches('^[0-9A-Fa-f]{2}(:[0-9A-Fa-f]{2}){5}$')"
                      message: write a MAC address such as 00:00:5e:00:53:01
                  broadcast:
                    type: string
                    maxLength: 64
                    description: The IPv4 broadcast address of that interface's network. By default, it is that of the network which the leader shares with the Node.
                    x-kubernetes-validations:
                    - rule: "isIP(self) && ip(self).family() == 4"
                      message: write an IPv4 address such as 192.0.2.255
              autoscale:
                type: boolean
                default: false
                description: Whether the autoscaler may switch the host on and off.
              zone:
                type: string
                pattern: &labelValue "^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$"
                description: The value of the Node's label topology.kubernetes.io/zone.
              rack:
                type: string
                pattern: *labelValue
                description: The value of the Node's label topology.tripod.dev/rack.
              removeNodeAfter:
                type: string
                maxLength: 32
                description: How long the host may be unreachable before its Node is deleted, such as 72h. By default, the Node is never deleted.
                x-kubernetes-validations:
                - rule: "self.matches('^([0-9]{1,6}[hms]){1,3}$') && duration(self) >= duration('10m')"
                  message: write a duration of at least 10m in hours or minutes, such as 72h
          status:
            type: object
            description: What the leader has observed and done.
            properties:
              observedGeneration: {type: integer, format: int64, description: The generation of the spec that was checked last.}
              method: {type: string, description: "Redfish, IPMI or WakeOnLAN."}
              power: {type: string, description: "On, Off, Changing or Unknown."}
              reason: {type: string, description: Why the host has this power state.}
              problem: {type: string, description: "Why power control does not work, and what to do."}
              problemSince: {type: string, format: date-time, description: When the problem was first seen.}
              request:
                type: object
                description: The latest power request.
                required: [action, requester, id, time, scope, phase, phaseTime]
                properties:
                  action: {type: string, enum: ["On", "Off", Cycle], description: The requested change.}
                  requester: {type: string, enum: [operator, autoscaler], description: Who made the request.}
                  reason: {type: string, description: Why the request was made.}
                  hard: {type: boolean, description: Whether the power is cut without a shutdown.}
                  ignorePods: {type: boolean, description: Whether the node may still have workloads.}
                  id: {type: string, description: The request's unique ID.}
                  time: {type: string, format: date-time, description: When the request was made.}
                  scope: {type: string, description: The cluster ID and Machine UID for which the request is valid.}
                  bootID: {type: string, description: The boot of the host that a power-off applies to.}
                  phase: {type: string, enum: [Pending, PoweringOff, PoweringOn, Succeeded, Failed], description: The request's progress.}
                  phaseTime: {type: string, format: date-time, description: When the request entered its phase or became outdated.}
                  message: {type: string, description: Why the request has failed or is delayed.}
                  outdated: {type: boolean, description: Whether the power has changed again since the request succeeded.}
