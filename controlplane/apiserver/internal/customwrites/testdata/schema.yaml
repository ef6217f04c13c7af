type: object
required: [spec]
x-kubernetes-validations:
- {rule: "!has(self.status) || !has(self.status.replicas) || self.status.replicas <= self.spec.replicas + 3", message: too many replicas}
properties:
  metadata: {type: object, properties: {name: {type: string, maxLength: 10}}}
  note: {type: string}
  options: {type: object, default: {}, properties: {level: {type: integer, default: 2}, tag: {type: string}}}
  spec:
    type: object
    required: [replicas]
    x-kubernetes-validations:
    - {rule: "!has(self.mode) || self.mode != 'Off' || self.replicas < 4", message: too many while off}
    properties:
      replicas: {type: integer, minimum: 0, maximum: 100}
      mode: {type: string, enum: ["On", "Off"], default: "On"}
      ratio: {type: number, nullable: true}
      size: {x-kubernetes-int-or-string: true}
      class: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: immutable}]}
      counter:
        type: object
        properties: {value: {type: integer}}
        x-kubernetes-validations:
        - {rule: "oldSelf.hasValue() ? self.value >= oldSelf.value().value : self.value < 3", optionalOldSelf: true, message: must start low and grow}
      selector: {type: object, x-kubernetes-map-type: atomic, properties: {app: {type: string}, tier: {type: string}}}
      env:
        type: object
        maxProperties: 5
        additionalProperties: {type: string, maxLength: 20, x-kubernetes-validations: [{rule: "self != 'bad'"}]}
      hosts: {type: array, maxItems: 5, x-kubernetes-list-type: set, items: {type: string, pattern: "^[a-z]+$"}}
      ports:
        type: array
        maxItems: 5
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [name]
        items:
          type: object
          required: [name]
          x-kubernetes-validations: [{rule: "!has(self.port) || self.port != 13", message: unlucky}]
          properties:
            name: {type: string, maxLength: 10}
            port: {type: integer}
            protocol: {type: string, default: TCP}
      steps: {type: array, items: {type: object, properties: {run: {type: string}, retries: {type: integer, default: 1}}}}
      source:
        type: object
        properties: {git: {type: string}, url: {type: string, format: uri}}
        oneOf: [{required: [git]}, {required: [url]}]
      values: {type: object, x-kubernetes-preserve-unknown-fields: true}
      template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  status:
    type: object
    properties:
      replicas: {type: integer}
      phase: {type: string, enum: [Pending, Ready]}
      conditions:
        type: array
        maxItems: 5
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [type]
        items:
          type: object
          required: [type]
          x-kubernetes-validations: [{rule: "!has(oldSelf.status) || oldSelf.status != 'Final' || self == oldSelf", message: final}]
          properties: {type: {type: string, maxLength: 10}, status: {type: string, maxLength: 10}}
