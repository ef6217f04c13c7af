# Jobs and labels are named as kube-prometheus names them, so that its dashboards find their series.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  external_labels: {{ toJson .Values.externalLabels }}
rule_files: [rules.yaml]
alerting:
  alertmanagers:
  - static_configs:
    - targets: {{ toJson .Values.alertmanagers }}
    # These files come from a ConfigMap that the operator creates. Package upgrades do not change it.
    file_sd_configs:
    - files: [/etc/alertmanagers/*.yaml]
      refresh_interval: 1m

{{- define "identity" }}
  scheme: https
  authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
  tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
{{- end }}

scrape_configs:
- job_name: apiserver
  {{- template "identity" }}
  http_sd_configs: [{url: "http://127.0.0.1:9091/peers", refresh_interval: 30s}]
  metric_relabel_configs:
  # These histogram buckets are more than half of a peer's series. Their sums and counts are kept, and so are the
  # buckets of apiserver_request_duration_seconds.
  - source_labels: [__name__]
    regex: (etcd_request|apiserver_(request_sli|request_body|response|watch))_.*_bucket
    action: drop
{{- range $job, $path := dict "kubelet" "/metrics" "resource" "/metrics/resource" "cadvisor" "/metrics/cadvisor" }}

- job_name: {{ $job }}
  metrics_path: {{ $path }}
  {{- if ne $job "kubelet" }}
  scrape_interval: 30s
  {{- end }}
  {{- template "identity" }}
  http_sd_configs: [{url: "http://127.0.0.1:9091/nodes", refresh_interval: 30s}]
  relabel_configs:
  - {target_label: job, replacement: kubelet}
  - {target_label: metrics_path, source_labels: [__metrics_path__]}
{{- end }}
