# Alert rules for a Tripod cluster. They work with any Prometheus that scrapes port 6443 of the peers (control-plane
# nodes) as the job "apiserver", and port 10250 of all nodes as the job "kubelet" with the labels node and metrics_path.
# "summary" says what an alert means, and "description" gives the next step.
# Act on a critical alert immediately, and on a warning within a day.
groups:
- name: tripod-peers
  rules:
  # A peer that is down is removed from the Service "kubernetes" and stops being a scrape target.
  # The rule therefore compares the current targets with those of the last hour.
  - alert: TripodPeerDown
    expr: group by (instance) (last_over_time(up{job="apiserver"}[1h])) unless on (instance) up{job="apiserver"} == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} is not responding.
      description: Run `systemctl status controld` on that peer, and `controld status` on another one. If you removed the peer, this alert resolves within an hour.
  # Unlike TripodPeerDown, this alert keeps firing for as long as one of three or five peers is down.
  - alert: TripodPeerMissing
    expr: count(up{job="apiserver"} == 1) % 2 == 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: An even number of peers is responding, so one is missing. With two left, another failure loses the quorum.
      description: "`controld status` shows which peer is unreachable. Restart it, or remove it with `controld member remove` and join another host."
  - alert: TripodNotScraped
    expr: absent(up{job="apiserver"}) or absent(up{job="kubelet"})
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Prometheus has no targets for the job {{ $labels.job }}, so the alerts for that job cannot fire.
      description: Run `controld status`. If the cluster is healthy, look for API errors in the logs of the Prometheus pod.
  - alert: TripodNoLeader
    expr: tripod_raft_has_leader == 0
    for: 15s
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} has no Raft leader, so its writes are blocked.
      description: A quorum of the peers must be running and able to reach each other on port 2380. Run `controld status` on each peer.
  - alert: TripodPeerDoesNotVote
    expr: tripod_raft_voter == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} is not a voting member and does not count towards the quorum.
      description: "`controld status` on that peer shows whether it is catching up. If it is not, run `controld join` on it again."
  - alert: TripodLeaderChangesOften
    expr: max(increase(tripod_raft_leader_changes_total[1h])) >= 3
    labels: {severity: warning}
    annotations:
      summary: The leader has changed three times or more within an hour.
      description: Unless peers were restarted or upgraded, a disk, the network or a CPU is too slow. See `journalctl -u controld -p warning` on the peers.
  - alert: TripodDiskStalled
    expr: tripod_raft_disk_stalled == 1
    labels: {severity: critical}
    annotations:
      summary: Disk I/O is stalled on peer {{ $labels.instance }}. After 2 s another peer becomes leader, and after 30 s controld exits.
      description: Run `journalctl -k` on that peer, and check what else uses the disk that holds /var/lib/controld.
  - alert: TripodDiskNearlyFull
    expr: tripod_raft_disk_free_bytes < 2 * 2^30
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space. It stops taking snapshots below 1 GiB, and refuses writes below 96 MiB.
      description: On that peer, free some space on the disk that holds /var/lib/controld.
  # This metric covers the whole store, including the keys of etcd clients. It equals etcd_mvcc_db_total_size_in_bytes
  # on port 2379. Releases that do not report their quota have one of 4 GiB.
  - alert: TripodStoreNearlyFull
    expr: max(apiserver_storage_size_bytes{job="apiserver"}) > 0.9 * (min(controld_store_quota_bytes) or vector(4 * 2^30))
    labels: {severity: critical}
    annotations:
      summary: The store holds {{ $value | humanize1024 }}B, over 90% of its quota. At the quota it accepts only deletions.
      description: Delete unneeded objects, starting with `kubectl delete events -A --all`, and stop any client that creates too many. Old revisions are compacted within ten minutes.

- name: tripod-snapshots
  rules:
  # Each peer writes snapshots to its own directory. Only the leader writes to other destinations, so for those the rule
  # uses the latest success of any peer. After a restart, a peer has no success metric until its first snapshot
  # succeeds, and the rule counts its failures instead.
  - alert: TripodSnapshotsFail
    expr: |
      time() - controld_snapshot_last_success_timestamp_seconds{place="directory"} > 2 * 3600
      or time() - max by (place) (max_over_time(controld_snapshot_last_success_timestamp_seconds{place!="directory"}[2h])) > 2 * 3600
      or increase(controld_snapshot_failures_total[1h]) > 1 unless controld_snapshot_last_success_timestamp_seconds
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: No new snapshots are reaching the destination "{{ $labels.place }}"{{ with $labels.instance }} from peer {{ . }}{{ end }}.
      description: "`controld status` on the peers shows the cause, such as a full disk, wrong credentials or a changed host key."
  - alert: TripodSnapshotUnreadable
    expr: controld_snapshot_check_success == 0
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} could not read back the newest snapshot from the destination "{{ $labels.place }}".
      description: "`controld status` on that peer shows the cause. Take a new snapshot with `controld snapshot save`, and check it with `controld snapshot verify`."

- name: tripod-leader
  rules:
  - alert: TripodControllerFails
    expr: min by (controller) (tripod_controller_healthy and on (instance) tripod_raft_is_leader == 1) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: The controller {{ $labels.controller }} is failing, so its objects are not being reconciled.
      description: "`controld status` on the leader shows the controller's last error."
  - alert: TripodPodsFitNowhere
    expr: max(scheduler_pending_pods{queue="unschedulable"} and on (instance) tripod_raft_is_leader == 1) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Number of unschedulable pods: {{ $value }}."
      description: Find them with `kubectl get pods -A --field-selector status.phase=Pending`. `controld why pod NAMESPACE/NAME` on the leader explains why a pod cannot be scheduled.
  # Only pods that were placed at the first attempt count, because the others have waited for room in the cluster.
  - alert: TripodSchedulingSlow
    expr: histogram_quantile(0.99, sum by (le) (rate(scheduler_pod_scheduling_sli_duration_seconds_bucket{attempts="1"}[5m]))) > 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The 99th percentile of the time to schedule a pod is {{ $value | humanizeDuration }}.
      description: "`controld status` names the leader. Check its CPU load and disk latency, and then any scheduler extenders, admission webhooks and volume provisioners."

- name: tripod-supply
  rules:
  - alert: TripodSupplyNearlyFull
    expr: controld_supply_room_bytes < 2^30
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} has room for {{ $value | humanize1024 }}B more of packages and images. The next bundle may not fit.
      description: "`controld supply` lists the stored packages and images, and `controld supply remove` deletes them. You can also free disk space, or raise supplyLimit in controld.yaml."
  # A peer needs some time to download newly added packages and images.
  - alert: TripodSupplyIncomplete
    expr: controld_supply_items_lacking > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} is missing {{ $value }} of the supply's packages and images.
      description: "`controld status` on that peer shows whether it is out of space. If no peer has them, for example after a restore, add them again with `controld supply add`."
  - alert: TripodUpgradeStopped
    expr: max(controld_upgrade_stopped) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: An upgrade has stopped and is waiting for an operator.
      description: "`controld upgrade status` shows the host and the reason. `controld upgrade` resumes the upgrade, and `controld upgrade back` rolls it back."

- name: tripod-nodes
  rules:
  # A host that was switched off on purpose gets ten minutes to boot.
  - alert: TripodNodeDown
    expr: up{job="kubelet", metrics_path="/metrics"} == 0 unless on (node) last_over_time(controld_node_switched_off[10m])
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.node }} is not responding.
      description: Run `systemctl status noded` and `noded status` on that node. If the host is permanently gone, remove it with `kubectl delete node`.
  - alert: TripodNodeFenced
    expr: max(controld_fencing_nodes{state="Fenced"}) > 0
    labels: {severity: warning}
    annotations:
      summary: At least one node is fenced, and its pods were deleted.
      description: "`controld fencing status` names the node. Bring its host back, or delete the Node if the host is permanently gone."
  - alert: TripodNodeCannotBeFenced
    expr: max by (state) (controld_fencing_nodes{state=~"Blocked|Unproven"}) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A silent node is {{ $labels.state }}, so fencing does not replace its pods.
      description: "`controld fencing status` names the node and says what to do."
  - alert: TripodNodeUnderPressure
    expr: noded_pressure == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.node }} has {{ $labels.condition }}. Pods may be evicted, and new pods are scheduled elsewhere.
      description: "`noded status` on that node shows which resource is low. Free some of that resource."
  - alert: TripodNodeHangs
    expr: noded_sync_age_seconds > 60
    labels: {severity: critical}
    annotations:
      summary: noded is stuck on node {{ $labels.node }}.
      description: Read `journalctl -u noded -p warning` on that node, then run `systemctl restart noded`. Pods keep running during the restart.
  - alert: TripodServiceRulesFail
    expr: tripod_dataplane_services{state="Error"} > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.node }} cannot program the rules for {{ $value }} Service ports.
      description: "`noded status` and `journalctl -u noded -p warning` on that node show the kernel's error."
