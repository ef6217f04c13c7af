# Values for the chart kube-prometheus-stack. The script print-values adds Tripod's alert rules and dashboard.

# These components have no pods to select. Their rules and dashboards stay enabled, and the jobs below feed them.
kubeScheduler: &withoutPods
  service: {enabled: false}
  serviceMonitor: {enabled: false}
  endpoints: []
kubeControllerManager: *withoutPods
kubeEtcd: *withoutPods
kubeProxy: *withoutPods
coreDns: *withoutPods

prometheus:
  prometheusSpec:
    additionalScrapeConfigs:
    - &peers
      job_name: kube-scheduler
      scheme: https
      authorization: &token {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, server_name: kubernetes}
      kubernetes_sd_configs: [{role: endpoints, namespaces: {names: [default]}}]
      relabel_configs:
      - {action: keep, source_labels: [__meta_kubernetes_endpoints_name], regex: kubernetes}
      metric_relabel_configs:
      - action: keep
        source_labels: [__name__, component]
        regex: &scheduler scheduler_.*|rest_client_.*;scheduler
    - <<: *peers
      job_name: kube-controller-manager
      metric_relabel_configs:
      - action: keep
        source_labels: [__name__, name, component]
        regex: &controllers workqueue_.*;controller/.*|pv_collector_.*|rest_client_.*;controllers
      - {source_labels: [name], regex: controller/(.*), target_label: name}
    - <<: *peers
      job_name: kube-etcd
      metric_relabel_configs:
      - action: keep
        source_labels: [__name__]
        regex: &store (etcd_(cluster|debugging|disk|mvcc|network|server)|grpc_server)_.*
      # These calls wait for another client, which etcdGRPCRequestsSlow would report as slowness.
      - {action: drop, source_labels: [__name__, grpc_method], regex: grpc_server_handling_.*;(Lock|Campaign)}
    - &nodes
      job_name: kube-proxy
      scheme: https
      authorization: *token
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      kubernetes_sd_configs: [{role: node}]
      relabel_configs:
      - {source_labels: [__meta_kubernetes_node_name], target_label: node}
      metric_relabel_configs:
      - {action: keep, source_labels: [__name__], regex: &proxy kubeproxy_.*}
    - <<: *nodes
      job_name: coredns
      metric_relabel_configs:
      - {action: keep, source_labels: [__name__], regex: &dns coredns_.*}

# The chart's own two jobs drop what the jobs above keep, so that no series is counted twice.
kubeApiServer:
  serviceMonitor:
    metricRelabelings:
    - {action: drop, sourceLabels: [__name__, component], regex: *scheduler}
    - {action: drop, sourceLabels: [__name__, name, component], regex: *controllers}
    - {action: drop, sourceLabels: [__name__], regex: *store}
    # This list replaces the chart's, which thins out the largest histograms. Its rules need the buckets 1, 5 and 30.
    - action: drop
      sourceLabels: [__name__, le]
      regex: (etcd|apiserver)_request(_sli|_slo)?_duration_seconds_bucket;(0\.[248]|1\.25|1\.5|[3468]|15|20|45)(\.0)?
kubelet:
  serviceMonitor:
    insecureSkipVerify: false # The cluster CA signs the nodes' serving certificates.
    metricRelabelings:
    - {action: drop, sourceLabels: [__name__], regex: *proxy}
    - {action: drop, sourceLabels: [__name__], regex: *dns}

defaultRules:
  disabled:
    # A rolling restart can fire this alert. TripodLeaderChangesOften replaces it.
    etcdHighNumberOfLeaderChanges: true
    # This alert fires for the reference peer of a site without a time server. The TripodTime alerts replace it.
    NodeClockNotSynchronising: true
    # These alerts fire for hosts that were switched off on purpose.
    # TripodNodeDown, TripodNodeNotReady and TripodTargetDown replace them.
    KubeNodeNotReady: true
    KubeNodeUnreachable: true
    KubeletInstanceUnreachable: true
    KubeProxyInstanceUnreachable: true
    TargetDown: true

# node_exporter cannot read the pods' volumes, and would report each one as a device error.
prometheus-node-exporter:
  prometheus:
    monitor:
      relabelings: # TripodTargetDown needs the node's name.
      - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
  extraArgs:
  - --collector.filesystem.mount-points-exclude=^/(dev|proc|sys|run/(containerd|credentials)/.+|var/lib/(kubelet|noded/pods)/.+)($|/)
