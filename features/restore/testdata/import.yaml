# A k3s cluster with MetalLB, an operator and an application. Objects have only the fields that an import reads.
old:
- {apiVersion: v1, kind: Namespace, metadata: {name: kube-system, uid: old}}
- {apiVersion: v1, kind: Namespace, metadata: {name: metallb-system}}
- {apiVersion: v1, kind: Namespace, metadata: {name: operator}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: coredns, namespace: kube-system}, spec: {template: {spec: {containers: [{image: rancher/mirrored-coredns-coredns}]}}}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: traefik, namespace: kube-system}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: svclb-traefik, namespace: kube-system}, spec: {template: {spec: {containers: [{image: rancher/klipper-lb}]}}}}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: speaker, namespace: metallb-system}, spec: {template: {spec: {containers: [{image: metallb/speaker}]}}}}
- {apiVersion: v1, kind: Secret, metadata: {name: k3s-serving, namespace: kube-system}}
- {apiVersion: v1, kind: Secret, metadata: {name: sealed-secrets-key, namespace: kube-system}}
- {apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: traefik, namespace: kube-system}}
- {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: office, namespace: metallb-system}, spec: {addresses: [192.0.2.100 - 192.0.2.120]}}
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: coredns, namespace: kube-system}
  data:
    NodeHosts: 192.0.2.1 server1
    Corefile: |
      .:53 {
        errors
        kubernetes cluster.local in-addr.arpa ip6.arpa {
          pods insecure
        }
        hosts /etc/coredns/NodeHosts {
          192.0.2.7 nas.example.com # the file server
          ttl 60
          fallthrough
        }
        import /etc/coredns/custom/*.override
        forward . 192.0.2.53
      }
      import /etc/coredns/custom/*.server
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: coredns-custom, namespace: kube-system}
  data:
    alias.override: rewrite name a.example.com b.example.com
    corp.server: |
      corp.example.com:53, 198.51.100.0/24 { forward . 198.51.100.53 }
      private.example.com { forward . tls://198.51.100.54 }
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: helmcharts.helm.cattle.io}
  spec: {group: helm.cattle.io, names: {kind: HelmChart, plural: helmcharts}, versions: [{name: v1, served: true, storage: true}]}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: ipaddresspools.metallb.io}
  spec: {group: metallb.io, names: {kind: IPAddressPool, plural: ipaddresspools}, versions: [{name: v1beta1, served: true, storage: true}]}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: catalogs.example.com}
  spec: {group: example.com, conversion: {strategy: Webhook}, names: {kind: Catalog, plural: catalogs}, versions: [{name: v2, served: true}, {name: v1, served: true, storage: true}]}

- {apiVersion: v1, kind: ServiceAccount, metadata: {name: operator, namespace: operator}}
- {apiVersion: v1, kind: Service, metadata: {name: hook, namespace: operator}, spec: {clusterIP: None}}
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: operator, namespace: operator}, spec: {template: {spec: {containers: [{image: "operator:1"}]}}}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: operator}, rules: [{apiGroups: [example.com]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: unused}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: operator}
  roleRef: {kind: ClusterRole, name: operator}
  subjects: [{kind: ServiceAccount, namespace: operator, name: operator}]
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {name: sidecar}
  webhooks: [{clientConfig: {service: {namespace: operator, name: hook}}}]

- {apiVersion: v1, kind: Secret, metadata: {name: sh.helm.release.v1.shop.v1, namespace: shop, labels: {owner: helm, name: shop, version: "1"}}}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: shop, annotations: {meta.helm.sh/release-name: shop, meta.helm.sh/release-namespace: shop}}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}}
- {apiVersion: example.com/v1, kind: Catalog, metadata: {name: main, namespace: shop, generation: 7}, status: {phase: Loaded, observedGeneration: 7}}
- {apiVersion: v1, kind: Secret, metadata: {name: login, namespace: shop, ownerReferences: [{apiVersion: example.com/v2, kind: Catalog, name: main, uid: old}]}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: schema, namespace: shop}, spec: {suspend: false}, status: {conditions: [{type: Complete, status: "True"}]}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db, namespace: shop, managedFields: [{manager: helm, operation: Apply}]}
  spec: {template: {spec: {priorityClassName: high, containers: [{image: postgres}]}}}
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec: {type: LoadBalancer, clusterIP: 10.43.0.7, clusterIPs: [10.43.0.7]}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.101}]}}
- {apiVersion: v1, kind: Service, metadata: {name: on-node, namespace: shop}, spec: {type: LoadBalancer}, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local-path}, provisioner: rancher.io/local-path}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, spec: {storageClassName: local-path, volumeName: data}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: shared, namespace: shop}, spec: {storageClassName: nfs, volumeName: shared}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: data}
  spec: {local: {path: /var/lib/rancher/k3s/storage/data}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{values: [server1]}]}]}}}
- {apiVersion: v1, kind: PersistentVolume, metadata: {name: shared}, spec: {persistentVolumeReclaimPolicy: Delete, claimRef: {namespace: shop, name: shared, uid: old}}}

new:
- {apiVersion: v1, kind: Namespace, metadata: {name: kube-system, uid: new}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: local}, provisioner: disks.tripod.dev}
- {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: kubernetes}, spec: {cidrs: [10.96.0.0/16]}}

otherKinds:
- {apiVersion: v1, kind: Node}
- {apiVersion: v1, kind: Pod, metadata: {namespace: any}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {namespace: any}}
- {apiVersion: network.tripod.dev/v1, kind: AddressPool}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy}
- {apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding}
