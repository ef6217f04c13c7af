# Tests of rules.yaml. test/suites/examples runs them with `promtool test rules rules_test.yaml`. Samples are one minute apart.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
- name: a healthy cluster fires no alert, even with stale metrics from a former leader
  interval: 1m
  input_series:
  - {series: 'up{job="apiserver", instance="a"}', values: 1x180}
  - {series: 'up{job="apiserver", instance="b"}', values: 1x180}
  - {series: 'up{job="apiserver", instance="c"}', values: 1x180}
  - {series: 'up{job="kubelet", metrics_path="/metrics", node="n"}', values: 1x180}
  - {series: 'tripod_raft_has_leader{instance="a"}', values: 1x179 0}
  - {series: 'tripod_raft_is_leader{instance="a"}', values: 1x180}
  - {series: 'tripod_raft_is_leader{instance="b"}', values: 0x180}
  - {series: 'tripod_raft_voter{instance="a"}', values: 1x180}
  - {series: 'tripod_raft_leader_changes_total{instance="a"}', values: 7x150 9x29}
  - {series: 'tripod_raft_disk_stalled{instance="a"}', values: 0x180}
  - {series: 'tripod_raft_disk_free_bytes{instance="a"}', values: 2200000000x180}
  - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="a"}', values: 3800000000x180}
  - {series: 'controld_snapshot_last_success_timestamp_seconds{instance="a", place="directory"}', values: 0x59 3600x59 7200x60}
  - {series: 'controld_snapshot_failures_total{instance="a", place="directory"}', values: 0+1x180}
  - {series: 'controld_snapshot_last_success_timestamp_seconds{instance="a", place="s3"}', values: 0x59 3600x59 7200x20 stale}
  - {series: 'controld_snapshot_last_success_timestamp_seconds{instance="b", place="s3"}', values: 0x180}
  - {series: 'controld_snapshot_failures_total{instance="c", place="s3"}', values: 0x180}
  - {series: 'controld_snapshot_check_success{instance="a", place="directory"}', values: 1x180}
  - {series: 'tripod_controller_healthy{instance="a", controller="job"}', values: 1x180}
  - {series: 'tripod_controller_healthy{instance="b", controller="job"}', values: 0x180}
  - {series: 'scheduler_pending_pods{instance="a", queue="unschedulable"}', values: 0x180}
  - {series: 'scheduler_pending_pods{instance="a", queue="gated"}', values: 4x180}
  - {series: 'scheduler_pending_pods{instance="b", queue="unschedulable"}', values: 4x180}
  - {series: 'controld_supply_room_bytes{instance="a"}', values: 1100000000x180}
  - {series: 'controld_supply_items_lacking{instance="a"}', values: 0x160 9x19}
  - {series: 'controld_upgrade_stopped{instance="a"}', values: 0x180}
  - {series: 'noded_pressure{node="n", condition="DiskPressure"}', values: 0x180}
  - {series: 'noded_sync_age_seconds{node="n"}', values: 60x180}
  - {series: 'tripod_dataplane_services{node="n", state="Error"}', values: 0x180}
  - {series: 'tripod_dataplane_services{node="n", state="Done"}', values: 5x180}
  promql_expr_test:
  - {expr: &firing 'group without (alertstate, severity) (ALERTS{alertstate="firing"})', eval_time: 180m, exp_samples: []}

- name: a peer is reported as down when its scrape fails and when its target disappears
  interval: 1m
  input_series:
  - {series: 'up{job="apiserver", instance="a"}', values: 1x180}
  - {series: 'up{job="apiserver", instance="b"}', values: 1x9 0x6 1x163}
  - {series: 'up{job="apiserver", instance="c"}', values: 1x19 stale}
  - {series: 'up{job="kubelet"}', values: 1x180}
  promql_expr_test:
  - {expr: *firing, eval_time: 14m, exp_samples: []}
  - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="TripodPeerDown", instance="b"}', value: 1}]}
  - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="TripodPeerDown", instance="c"}', value: 1}]}
  - {expr: *firing, eval_time: 180m, exp_samples: [{labels: '{alertname="TripodPeerMissing"}', value: 1}]}

- name: a rolling restart that moves the leader three times fires no alert
  interval: 1m
  input_series:
  - {series: 'up{job="apiserver", instance="a"}', values: 1x9 0x2 1x47}
  - {series: 'up{job="apiserver", instance="b"}', values: 1x13 0x2 1x43}
  - {series: 'up{job="apiserver", instance="c"}', values: 1x17 0x2 1x39}
  - {series: 'up{job="kubelet"}', values: 1x60}
  - {series: 'process_start_time_seconds{job="apiserver", instance="a"}', values: 0x12 780x47}
  - {series: 'process_start_time_seconds{job="apiserver", instance="b"}', values: 0x16 1020x43}
  - {series: 'process_start_time_seconds{job="apiserver", instance="c"}', values: 0x20 1260x39}
  - {series: 'tripod_raft_leader_changes_total{instance="c"}', values: 7x9 8x3 9x6 1x39}
  promql_expr_test:
  - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 60m, exp_samples: []}

- name: a job without targets fires an alert
  interval: 1m
  promql_expr_test:
  - expr: *firing
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TripodNotScraped", job="apiserver"}', value: 1}
    - {labels: '{alertname="TripodNotScraped", job="kubelet"}', value: 1}

- name: snapshots fire an alert when they stop and when they never succeeded
  interval: 1m
  input_series:
  - {series: 'up{job="apiserver", instance="a"}', values: 1x130}
  - {series: 'up{job="kubelet"}', values: 1x130}
  - {series: 'controld_snapshot_last_success_timestamp_seconds{instance="a", place="directory"}', values: 0x130}
  - {series: 'controld_snapshot_last_success_timestamp_seconds{instance="a", place="s3"}', values: 0x130}
  - {series: 'controld_snapshot_failures_total{instance="b", place="directory"}', values: 0+0.2x130}
  promql_expr_test:
  - {expr: *firing, eval_time: 120m, exp_samples: [{labels: '{alertname="TripodSnapshotsFail", instance="b", place="directory"}', value: 1}]}
  alert_rule_test:
  - alertname: TripodSnapshotsFail
    eval_time: 126m
    exp_alerts:
    - exp_labels: {severity: warning, instance: a, place: directory}
      exp_annotations:
        summary: No new snapshots are reaching the destination "directory" from peer a.
        description: &next "`controld status` on the peers shows the cause, such as a full disk, wrong credentials or a changed host key."
    - exp_labels: {severity: warning, instance: b, place: directory}
      exp_annotations: {summary: No new snapshots are reaching the destination "directory" from peer b., description: *next}
    - exp_labels: {severity: warning, place: s3}
      exp_annotations: {summary: No new snapshots are reaching the destination "s3"., description: *next}

- name: every other alert fires after its delay
  interval: 1m
  input_series:
  - {series: 'up{job="apiserver", instance="a"}', values: 1x30}
  - {series: 'up{job="kubelet", metrics_path="/metrics", node="n"}', values: 0x30}
  - {series: 'up{job="kubelet", metrics_path="/metrics/cadvisor", node="n"}', values: 0x30}
  - {series: 'tripod_raft_has_leader{instance="b"}', values: 0x30}
  - {series: 'tripod_raft_is_leader{instance="a"}', values: 1x30}
  - {series: 'tripod_raft_voter{instance="b"}', values: 0x30}
  - {series: 'tripod_raft_leader_changes_total{instance="a"}', values: 7x9 8x4 9x4 10x10}
  - {series: 'tripod_raft_disk_stalled{instance="a"}', values: 1x30}
  - {series: 'tripod_raft_disk_free_bytes{instance="a"}', values: 2100000000x30}
  - {series: 'apiserver_storage_size_bytes{job="apiserver", instance="a"}', values: 3900000000x30}
  - {series: 'controld_snapshot_check_success{instance="a", place="s3"}', values: 0x30}
  - {series: 'tripod_controller_healthy{instance="a", controller="job"}', values: 0x30}
  - {series: 'scheduler_pending_pods{instance="a", queue="unschedulable"}', values: 1x30}
  - {series: 'controld_supply_room_bytes{instance="a"}', values: 1000000000x30}
  - {series: 'controld_supply_items_lacking{instance="a"}', values: 1x30}
  - {series: 'controld_upgrade_stopped{instance="a"}', values: 1x30}
  - {series: 'controld_upgrade_stopped{instance="b"}', values: 1x30}
  - {series: 'noded_pressure{node="m", condition="PIDPressure"}', values: 1x30}
  - {series: 'noded_sync_age_seconds{node="m"}', values: 61x30}
  - {series: 'tripod_dataplane_services{node="m", state="Error"}', values: 1x30}
  promql_expr_test:
  - {expr: &count 'count(ALERTS{alertstate="firing"})', eval_time: 0m, exp_samples: [{labels: '{}', value: 5}]}
  - {expr: *count, eval_time: 4m, exp_samples: [{labels: '{}', value: 8}]}
  - {expr: *count, eval_time: 9m, exp_samples: [{labels: '{}', value: 11}]}
  - expr: *firing
    eval_time: 30m
    exp_samples:
    - {labels: '{alertname="TripodNoLeader", instance="b"}', value: 1}
    - {labels: '{alertname="TripodPeerDoesNotVote", instance="b"}', value: 1}
    - {labels: '{alertname="TripodLeaderChangesOften"}', value: 1}
    - {labels: '{alertname="TripodDiskStalled", instance="a"}', value: 1}
    - {labels: '{alertname="TripodDiskNearlyFull", instance="a"}', value: 1}
    - {labels: '{alertname="TripodStoreNearlyFull"}', value: 1}
    - {labels: '{alertname="TripodSnapshotUnreadable", instance="a", place="s3"}', value: 1}
    - {labels: '{alertname="TripodControllerFails", controller="job"}', value: 1}
    - {labels: '{alertname="TripodPodsFitNowhere"}', value: 1}
    - {labels: '{alertname="TripodSupplyNearlyFull", instance="a"}', value: 1}
    - {labels: '{alertname="TripodSupplyIncomplete", instance="a"}', value: 1}
    - {labels: '{alertname="TripodUpgradeStopped"}', value: 1}
    - {labels: '{alertname="TripodNodeDown", job="kubelet", metrics_path="/metrics", node="n"}', value: 1}
    - {labels: '{alertname="TripodNodeUnderPressure", node="m", condition="PIDPressure"}', value: 1}
    - {labels: '{alertname="TripodNodeHangs", node="m"}', value: 1}
    - {labels: '{alertname="TripodServiceRulesFail", node="m", state="Error"}', value: 1}

- name: slow scheduling of 5 % of the pods fires after ten minutes, and resolves when no more pods arrive
  interval: 1m
  input_series:
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="0.512"}', values: 0+95x20 1900x10}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="4.096"}', values: 0+100x20 2000x10}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="+Inf"}', values: 0+100x20 2000x10}
  promql_expr_test:
  - {expr: &slow 'count(ALERTS{alertname="TripodSchedulingSlow", alertstate="firing"})', eval_time: 9m, exp_samples: []}
  - {expr: *slow, eval_time: 12m, exp_samples: [{labels: '{}', value: 1}]}
  - {expr: *slow, eval_time: 28m, exp_samples: []}

- name: rare slow pods, and pods that waited for room, are not slow scheduling
  interval: 1m
  input_series:
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="0.512"}', values: 0+995x20}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="4.096"}', values: 0+1000x20}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="1", le="+Inf"}', values: 0+1000x20}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="2", le="0.512"}', values: 0x20}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="2", le="4.096"}', values: 0x20}
  - {series: 'scheduler_pod_scheduling_sli_duration_seconds_bucket{instance="a", attempts="2", le="+Inf"}', values: 0+500x20}
  promql_expr_test:
  - {expr: *slow, eval_time: 20m, exp_samples: []}

- name: fencing
  interval: 1m
  input_series:
  - {series: 'controld_fencing_nodes{instance="a", state="Armed"}', values: 3x5}
  - {series: 'controld_fencing_nodes{instance="a", state="Fenced"}', values: 0 1x4}
  - {series: 'controld_fencing_nodes{instance="a", state="Blocked"}', values: 0 1x4}
  promql_expr_test:
  - {expr: &fencing 'count by (alertname) (ALERTS{alertstate="firing", alertname=~".*Fenced"})', eval_time: 0m, exp_samples: []}
  - expr: *fencing
    eval_time: 3m
    exp_samples:
    - {labels: '{alertname="TripodNodeFenced"}', value: 1}
    - {labels: '{alertname="TripodNodeCannotBeFenced"}', value: 1}

- name: a host that was switched off counts as down only if it does not return
  interval: 1m
  input_series:
  - {series: 'up{job="kubelet", metrics_path="/metrics", node="n"}', values: 0x40}
  - {series: 'controld_node_switched_off{instance="a", node="n"}', values: 1x20}
  promql_expr_test:
  - {expr: &nodeDown 'count(ALERTS{alertname="TripodNodeDown"})', eval_time: 25m, exp_samples: []}
  - {expr: *nodeDown, eval_time: 35m, exp_samples: [{labels: '{}', value: 1}]}

- name: a job's targets count as down unless their hosts were switched off
  interval: 1m
  input_series:
  - {series: 'up{job="node-exporter", node="a"}', values: 1x60}
  - {series: 'up{job="node-exporter", node="off"}', values: 0x60}
  - {series: 'controld_node_switched_off{instance="a", node="off"}', values: 1x30}
  - {series: 'up{job="grafana", instance="g"}', values: 1x4 0x15 1x39}
  - {series: 'up{job="kubelet", node="dead"}', values: 0x60}
  promql_expr_test:
  - {expr: &targetDown 'count by (job) (ALERTS{alertname="TripodTargetDown", alertstate="firing"})', eval_time: 14m, exp_samples: []}
  - {expr: *targetDown, eval_time: 16m, exp_samples: [{labels: '{job="grafana"}', value: 1}]}
  - {expr: *targetDown, eval_time: 45m, exp_samples: []}
  - {expr: *targetDown, eval_time: 55m, exp_samples: [{labels: '{job="node-exporter"}', value: 1}]}

- name: a lasting health warning fires once for all peers and once for each node
  interval: 1m
  input_series:
  - {series: 'tripod_health_warnings{instance="a", code="split-brain", severity="critical"}', values: 1x20}
  - {series: 'tripod_health_warnings{instance="b", code="split-brain", severity="critical"}', values: 1x20}
  - {series: 'tripod_health_warnings{instance="a", code="even-voter-count", severity="info"}', values: 1x20}
  - {series: 'tripod_health_warnings{node="m", code="bgp-failing", severity="warning"}', values: 1x10 stale}
  - {series: 'tripod_health_warnings{node="n", code="bgp-failing", severity="warning"}', values: 1x20}
  promql_expr_test:
  - {expr: &health 'count by (alertname, node, severity) (ALERTS{alertstate="firing", code!=""})', eval_time: 4m, exp_samples: []}
  - expr: *health
    eval_time: 16m
    exp_samples:
    - {labels: '{alertname="TripodSplitBrain", severity="critical"}', value: 1}
    - {labels: '{alertname="TripodBGPFailing", node="n", severity="warning"}', value: 1}
