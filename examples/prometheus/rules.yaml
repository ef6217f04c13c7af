# What to alert on in a Tripod cluster. For any Prometheus that scrapes the peers' 6443 as the job "apiserver", and the
# nodes' 10250 as the job "kubelet" with the labels node and metrics_path.
# "summary" is what an alert means, "description" the next step. Critical: now. Warning: within the day.
groups:
- name: tripod-peers
  rules:
  # A peer that is down leaves the Service "kubernetes", and so is no target any more: it is missed, for an hour.
  - alert: TripodPeerDown
    expr: group by (instance) (last_over_time(up{job="apiserver"}[1h])) unless on (instance) up{job="apiserver"} == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} does not answer.
      description: Run `systemctl status controld` there, and `controld status` on another peer. Of a peer that was removed, this ends within an hour.
  # This one lasts as long as one of three is away.
  - alert: TripodPeerMissing
    expr: count(up{job="apiserver"} == 1) % 2 == 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: An even number of peers answers, so one is missing. Of two, each is needed.
      description: "`controld status` says which one is away. Bring it back, or `controld member remove` it and join another host."
  - alert: TripodNotScraped
    expr: absent(up{job="apiserver"}) or absent(up{job="kubelet"})
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Prometheus finds no target of the job {{ $labels.job }}, so its alerts are silent.
      description: Run `controld status`. If all is well there, the logs of the pod of Prometheus say what the API answers it.
  - alert: TripodNoLeader
    expr: tripod_raft_has_leader == 0
    for: 15s
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} knows no leader, and writes wait.
      description: A majority of the peers must be up and reach each other on port 2380. Run `controld status` on each.
  - alert: TripodPeerDoesNotVote
    expr: tripod_raft_voter == 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} counts in no majority.
      description: "`controld status` there shows whether it catches up. If it does not, run `controld join` there again."
  - alert: TripodLeaderChangesOften
    expr: max(increase(tripod_raft_leader_changes_total[1h])) >= 3
    labels: {severity: warning}
    annotations:
      summary: The leader has changed three times or more within an hour.
      description: Unless peers were restarted or upgraded, a disk, a network or a processor is too slow. See `journalctl -u controld -p warning` on the peers.
  - alert: TripodDiskStalled
    expr: tripod_raft_disk_stalled == 1
    labels: {severity: critical}
    annotations:
      summary: A call to the disk hangs on peer {{ $labels.instance }}. After 2 s others lead, after 30 s controld ends.
      description: See `journalctl -k` there, and what else uses the disk of /var/lib/controld.
  - alert: TripodDiskNearlyFull
    expr: tripod_raft_disk_free_bytes < 2 * 2^30
    labels: {severity: critical}
    annotations:
      summary: Peer {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left. Below 1 GiB it takes no snapshots, below 96 MiB no writes.
      description: Free some space on the disk of /var/lib/controld there.
  # The whole store, keys of etcd's clients too: what etcd_mvcc_db_total_size_in_bytes tells on 2379.
  - alert: TripodStoreNearlyFull
    expr: max(apiserver_storage_size_bytes{job="apiserver"}) > 3.6 * 2^30
    labels: {severity: critical}
    annotations:
      summary: The store holds {{ $value | humanize1024 }}B. At 4 GiB only deletions pass.
      description: Delete what is not needed, first `kubectl delete events -A --all`, and stop what makes too many objects. The history goes within ten minutes.

- name: tripod-snapshots
  rules:
  # Each peer fills its own directory. Other places are filled by whoever leads, so there the newest of all peers counts.
  # A peer tells of no success before its first since it started: then failures tell.
  - alert: TripodSnapshotsFail
    expr: |
      time() - controld_snapshot_last_success_timestamp_seconds{place="directory"} > 2 * 3600
      or time() - max by (place) (max_over_time(controld_snapshot_last_success_timestamp_seconds{place!="directory"}[2h])) > 2 * 3600
      or increase(controld_snapshot_failures_total[1h]) > 1 unless controld_snapshot_last_success_timestamp_seconds
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: No new snapshots reach the place "{{ $labels.place }}"{{ with $labels.instance }} from peer {{ . }}{{ end }}.
      description: "`controld status` on the peers has the cause, such as a full disk, credentials, or a host key that changed."
  - alert: TripodSnapshotUnreadable
    expr: controld_snapshot_check_success == 0
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} could not read back the newest snapshot at the place "{{ $labels.place }}".
      description: "`controld status` there says why. Take one with `controld snapshot save`, and try it with `controld snapshot verify`."

- name: tripod-leader
  rules:
  - alert: TripodControllerFails
    expr: min by (controller) (tripod_controller_healthy and on (instance) tripod_raft_is_leader == 1) == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: The controller {{ $labels.controller }} fails, and what it cares for waits.
      description: "`controld status` on the leader has its last error."
  - alert: TripodPodsFitNowhere
    expr: max(scheduler_pending_pods{queue="unschedulable"} and on (instance) tripod_raft_is_leader == 1) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Pods fit on no node: {{ $value }}."
      description: Find them with `kubectl get pods -A --field-selector status.phase=Pending`. `controld why pod NAMESPACE/NAME` on the leader says what each lacks.

- name: tripod-supply
  rules:
  - alert: TripodSupplyNearlyFull
    expr: controld_supply_room_bytes < 2^30
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} has room for {{ $value | humanize1024 }}B more of packages and images. The next bundle may not fit.
      description: "`controld supply` shows what is there, and `controld supply remove` takes something out. Or free some of the disk, or raise supplyLimit in controld.yaml."
  # A peer lacks what was just added, until it has fetched it.
  - alert: TripodSupplyIncomplete
    expr: controld_supply_items_lacking > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Peer {{ $labels.instance }} lacks {{ $value }} of the supply's packages and images.
      description: "`controld status` there says whether it has no room. If no peer has them, as after a restore, `controld supply add` them again."
  - alert: TripodUpgradeStopped
    expr: max(controld_upgrade_stopped) == 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: An upgrade has stopped, and waits for an operator.
      description: "`controld upgrade status` says where and why. `controld upgrade` goes on, `controld upgrade back` undoes it."

- name: tripod-nodes
  rules:
  - alert: TripodNodeDown
    expr: up{job="kubelet", metrics_path="/metrics"} == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.node }} does not answer.
      description: Run `systemctl status noded` and `noded status` there. A host that is gone for good needs `kubectl delete node`.
  - alert: TripodNodeUnderPressure
    expr: noded_pressure == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Node {{ $labels.node }} has {{ $labels.condition }}. Pods are evicted, and new ones stay away.
      description: "`noded status` there names what runs short. Free some of it."
  - alert: TripodNodeHangs
    expr: noded_sync_age_seconds > 60
    labels: {severity: critical}
    annotations:
      summary: noded hangs on {{ $labels.node }}.
      description: See `journalctl -u noded -p warning` there, then `systemctl restart noded`. Pods live on.
  - alert: TripodServiceRulesFail
    expr: tripod_dataplane_services{state="Error"} > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Node {{ $labels.node }} cannot write the rules for {{ $value }} of the Services' ports.
      description: "`noded status` and `journalctl -u noded -p warning` there say what the kernel refuses."
