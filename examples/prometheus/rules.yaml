# Alert rules for a Tripod cluster. They work with any Prometheus that scrapes port 6443 of the peers (control-plane
# nodes) as the job "apiserver", and port 10250 of all nodes as the job "kubelet" with the labels node and metrics_path.
# "summary" says what an alert means, and "description" gives the next step.
# Act on a critical alert immediately, and on a warning within a day.
groups:
- name: tripod-peers
  rules:
  # A peer that is down is removed from the Service "kubernetes" and stops being a scrape target.
  # The rule therefore compares the current targets with those of the last hour. Its delay allows for a restart.
  - alert: TripodPeerDown
    expr: group by (instance) (last_over_time(up{job="apiserver"}[1h])) unless on (instance) up{job="apiserver"} == 1
    for: 5m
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
    for: 1m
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
  # Each restarted peer accounts for one change, so a rolling restart does not fire this alert, but a crash loop does.
  - alert: TripodLeaderChangesOften
    expr: |
      max(increase(tripod_raft_leader_changes_total[1h]))
      - (count(changes(process_start_time_seconds{job="apiserver"}[1h]) > 0) or vector(0)) >= 3
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The leader has changed three times or more within an hour.
      description: Unless peers were restarted repeatedly, a disk, the network or a CPU is too slow. See `journalctl -u controld -p warning` on the peers.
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
  # This metric covers the whole store, including the keys of etcd clients. It equals etcd_mvcc_db_total_size_in_bytes.
  # Releases that do not report their quota have one of 4 GiB.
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
      description: Find them with `kubectl get pods -A --field-selector status.phase=Pending`. `controld why pod NAMESPACE/NAME` on any peer explains why a pod cannot be scheduled.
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
  - alert: TripodTargetDown
    expr: |
      count by (job) (up{job!~"apiserver|kubelet"} == 0 unless on (node) last_over_time(controld_node_switched_off[10m]))
        / count by (job) (up unless on (node) last_over_time(controld_node_switched_off[10m])) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: More than a tenth of the targets of the job {{ $labels.job }} are not responding.
      description: Hosts that were switched off on purpose do not count. Prometheus' page of targets shows the errors.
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

# `make docs` generates the rest of this file from the catalog of health warnings.
- name: tripod-health
  rules:
  - alert: TripodApplicationFailing
    expr: max by (code, node) (tripod_health_warnings{code="application-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "An application or one of its workloads has failed."
      description: "Read the full error in `controld applications`, and correct the manifests or the package. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodAutoscalingFailing
    expr: max by (code, node) (tripod_health_warnings{code="autoscaling-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The autoscaler cannot start or stop a host."
      description: "Run `controld why node NAME`, and check the host and its BMC. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupCleanupFailed
    expr: max by (code, node) (tripod_health_warnings{code="backup-cleanup-failed"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node cannot clean up after a backup or restore."
      description: "Correct the cause, and run `systemctl restart noded` on the node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupDamaged
    expr: max by (code, node) (tripod_health_warnings{code="backup-damaged"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A backup set is damaged."
      description: "Check the destination's disks, run `controld backup create`, and remove the damaged sets with `controld backup delete`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupFailing
    expr: max by (code, node) (tripod_health_warnings{code="backup-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Backups fail or are late."
      description: "Correct the cause that `controld backup status` shows, and run `controld backup create`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupHookPending
    expr: max by (code, node) (tripod_health_warnings{code="backup-hook-pending"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A pod's post hook has not run after a backup."
      description: "The application may still be locked. Get the hook's container running, or delete the pod. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupNotVerified
    expr: max by (code, node) (tripod_health_warnings{code="backup-not-verified"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The verification of backups fails or is late."
      description: "Run `controld backup verify`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupRecoveryKeyOutdated
    expr: max by (code, node) (tripod_health_warnings{code="backup-recovery-key-outdated"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The backups still open with an earlier recovery key."
      description: "Run `controld backup init --recovery-key FILE` with the current key. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBackupVolumeLeftOut
    expr: max by (code, node) (tripod_health_warnings{code="backup-volume-left-out"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A volume is missing from the last backup."
      description: "Correct the cause that `controld backup status` shows, or annotate the PVC with backup.tripod.dev/exclude=true. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodBGPFailing
    expr: max by (code, node) (tripod_health_warnings{code="bgp-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A BGP session or advertisement is failing."
      description: "Compare the BGPPeer object with the router's configuration, and check the connection to the router. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCABackupFailing
    expr: max by (code, node) (tripod_health_warnings{code="ca-backup-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Snapshots may lack the CAs."
      description: "Read `journalctl -u controld` on that peer. Keep the older snapshots until the cause is fixed. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCAExpiring
    expr: max by (code, node) (tripod_health_warnings{code="ca-expiring"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The cluster's CAs expire soon."
      description: "Rotate the CAs. `controld certificates` shows their expiry dates. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephClientProblem
    expr: max by (code, node) (tripod_health_warnings{code="ceph-client-problem"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A host cannot use volumes on Ceph."
      description: "Install ceph-common and ceph-fuse on the host, or delete the pods of a volume whose client has ended. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephFillingUp
    expr: max by (code, node) (tripod_health_warnings{code="ceph-filling-up"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Ceph is running out of space."
      description: "Delete volumes or snapshots, or run `controld storage disk add` for each host. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephHealthUnknown
    expr: max by (code, node) (tripod_health_warnings{code="ceph-health-unknown"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Ceph's health is not known."
      description: "Run `ceph status` on a host with a monitor. If it answers, check the load of the peers and their network. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephUnavailable
    expr: max by (code, node) (tripod_health_warnings{code="ceph-unavailable"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "Volumes on Ceph are waiting."
      description: "Start the hosts and disks that are down, or add disks if Ceph is full. See `controld storage` and `ceph health detail`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephUnhealthy
    expr: max by (code, node) (tripod_health_warnings{code="ceph-unhealthy"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Ceph reports a problem."
      description: "See `controld storage` and `ceph health detail`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodCephVolumeAtRisk
    expr: max by (code, node) (tripod_health_warnings{code="ceph-volume-at-risk"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Shared volumes on Ceph are not fully protected."
      description: "Change the setting of Ceph, or stop the volume's pods once, as the message says. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodClusterDNSFailing
    expr: max by (code, node) (tripod_health_warnings{code="cluster-dns-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node's DNS server has a problem."
      description: "Read `journalctl -u noded -p warning`, and check that no other program uses the DNS address. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodContainerRuntimeFailing
    expr: max by (code, node) (tripod_health_warnings{code="container-runtime-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "containerd is down or misconfigured."
      description: "Check `systemctl status containerd` and /etc/containerd/config.toml. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDirectoryUnavailable
    expr: max by (code, node) (tripod_health_warnings{code="directory-unavailable"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer cannot use the LDAP directory, so nobody can log in there."
      description: "Run `controld login` on that peer, and correct the directory or the setting `ldap`. Existing logins and kubeconfigs still work. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDiskErrors
    expr: max by (code, node) (tripod_health_warnings{code="disk-errors"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A disk has uncorrectable errors, or has stopped answering."
      description: "Check that its data has a backup or another copy, and replace the disk soon. `smartctl -x DEVICE` on that node shows the details. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDiskHealthFailed
    expr: max by (code, node) (tripod_health_warnings{code="disk-health-failed"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A disk reports that it is failing."
      description: "Check that its data has a backup or another copy, and replace the disk now. `smartctl -x DEVICE` on that node shows the details. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDiskTemperature
    expr: max by (code, node) (tripod_health_warnings{code="disk-temperature"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "An NVMe disk is too hot or too cold."
      description: "Check the host's fans and airflow, and the temperature of the room. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDiskWorn
    expr: max by (code, node) (tripod_health_warnings{code="disk-worn"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "An SSD has used most of its rated endurance."
      description: "Order a new SSD, and replace this one. SSDs that mirror each other wear out at the same time. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodDNSSettingsNotApplied
    expr: max by (code, node) (tripod_health_warnings{code="dns-settings-not-applied"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node does not use all of the cluster's DNS settings."
      description: "Run `controld dns`, and upgrade the hosts or remove the entry that the message names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodEncryptionFailing
    expr: max by (code, node) (tripod_health_warnings{code="encryption-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Encryption at rest has a problem."
      description: "Fix the key or the object that `controld status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodFencingAgentFailing
    expr: max by (code, node) (tripod_health_warnings{code="fencing-agent-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Fencing has a problem on a node."
      description: "Run `noded fencing status` on that node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodFencingDegraded
    expr: max by (code, node) (tripod_health_warnings{code="fencing-degraded"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node is fenced, or fencing does not protect it."
      description: "Run `controld fencing status` for the state of each node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodHostLeftovers
    expr: max by (code, node) (tripod_health_warnings{code="host-leftovers"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node has services or network rules of another distribution or CNI."
      description: "Run the command that `noded status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodHostNetworkConflict
    expr: max by (code, node) (tripod_health_warnings{code="host-network-conflict"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A firewall rule or a network setting of the host blocks pod traffic."
      description: "Remove or change the rule, route or setting that `noded status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodImageArchiveInvalid
    expr: max by (code, node) (tripod_health_warnings{code="image-archive-invalid"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "An image archive cannot be imported."
      description: "Replace or remove the archive that `noded status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodImportHeld
    expr: max by (code, node) (tripod_health_warnings{code="import-held"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Imported namespaces have not been started."
      description: "Stop their applications in the old cluster, copy the data into the volumes that are still empty, and run `controld import start`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodLeaderTaskFailing
    expr: max by (code, node) (tripod_health_warnings{code="leader-task-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A controller or another task of the leader is failing."
      description: "Read `journalctl -u controld` on the leader, and fix the cause. controld restarts the task automatically. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodLoadBalancerAnnouncementFailing
    expr: max by (code, node) (tripod_health_warnings{code="load-balancer-announcement-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node cannot announce a LoadBalancer address."
      description: "Check that the node has a working interface in the network of the address pool. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodLogForwardingFailing
    expr: max by (code, node) (tripod_health_warnings{code="log-forwarding-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node cannot forward container logs to the syslog server."
      description: "Check that the server in `containerLogSyslog` runs, and that the node reaches it. The node then sends the lines that its log files still have. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodMemoryCorrectedErrors
    expr: max by (code, node) (tripod_health_warnings{code="memory-corrected-errors"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node's memory often needs correction by ECC."
      description: "Replace the memory module at the next maintenance. `journalctl -k --grep EDAC` and the BMC's event log identify it. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodMemoryUncorrectedErrors
    expr: max by (code, node) (tripod_health_warnings{code="memory-uncorrected-errors"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node's memory has errors that ECC could not correct."
      description: "Drain the node, and replace the memory module. `journalctl -k --grep EDAC` and the BMC's event log identify it. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNetworkPoliciesFailing
    expr: max by (code, node) (tripod_health_warnings{code="network-policies-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node cannot update its network policy rules."
      description: "Read `journalctl -u noded -p warning`, and check that the node reaches the peers. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeCertificateExpired
    expr: max by (code, node) (tripod_health_warnings{code="node-certificate-expired"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node's client certificate has expired."
      description: "Check the host's clock. If it is correct, join the node again with a new token. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeConfigInvalid
    expr: max by (code, node) (tripod_health_warnings{code="node-config-invalid"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "noded cannot start again with its configuration file."
      description: "Correct /etc/noded/noded.yaml, and validate it with `noded config --check`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeConfigUnsupported
    expr: max by (code, node) (tripod_health_warnings{code="node-config-unsupported"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node cannot apply some of its settings."
      description: "Correct or remove those settings in /etc/noded/noded.yaml. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeCriticalProblem
    expr: max by (code, node) (tripod_health_warnings{code="node-critical-problem"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A Ready node has a critical problem."
      description: "Run `noded status` on that node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeFeedDenied
    expr: max by (code, node) (tripod_health_warnings{code="node-feed-denied"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node may not read the cluster's settings."
      description: "Check the ClusterRole and ClusterRoleBinding tripod:node-feed, and any webhook that rejects them or denies the node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeHeartbeatFailing
    expr: max by (code, node) (tripod_health_warnings{code="node-heartbeat-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node cannot renew its Lease."
      description: "Check that the peers are serving, and that the node reaches their API port, TCP 6443 by default. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeNotReady
    expr: max by (code, node) (tripod_health_warnings{code="node-not-ready"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node is NotReady."
      description: "Check the host's power and network, and then `noded status` and `journalctl -u noded` there. If it is permanently gone, run `controld node replace NAME`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeNotRegistered
    expr: max by (code, node) (tripod_health_warnings{code="node-not-registered"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node cannot register."
      description: "Fix the error from the API server. If it is Unauthorized, the node may have been removed, and must join again. After a timeout, run `controld status` on a peer. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeOffline
    expr: max by (code, node) (tripod_health_warnings{code="node-offline"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node runs its pods without the control plane."
      description: "Start the peers, or repair the network between them and the node. A node that was removed must join again. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeSettingsRefused
    expr: max by (code, node) (tripod_health_warnings{code="node-settings-refused"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node has refused or taken back a setting of the site."
      description: "Change the value in the site file, or give the node an override. If you repair the host instead, run `systemctl reload noded` there. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeSupplyFailing
    expr: max by (code, node) (tripod_health_warnings{code="node-supply-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node cannot use the built-in registry or apt repository."
      description: "Read `journalctl -u noded -p warning`, and fix the cause. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNodeUnreachable
    expr: max by (code, node) (tripod_health_warnings{code="node-unreachable"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "No peer can connect to a node."
      description: "Allow connections from the peers to the node's kubelet API, TCP 10250 by default. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodNotificationsFailing
    expr: max by (code, node) (tripod_health_warnings{code="notifications-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Notifications cannot be delivered."
      description: "Run `controld notify test`, and correct the server or its setting. `controld notify` lists the waiting messages. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodObjectsRefused
    expr: max by (code, node) (tripod_health_warnings{code="objects-refused"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The peers have no room for new objects."
      description: "Stop the client that creates too many objects, and delete them. If all are needed, give the peers more memory. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerAddressMissing
    expr: max by (code, node) (tripod_health_warnings{code="peer-address-missing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A peer's host has lost its address."
      description: "Give the host its address back, or move the peer to the new address with `controld readdress`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerAddressesDiffer
    expr: max by (code, node) (tripod_health_warnings{code="peer-addresses-differ"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The peers disagree on the virtual IP."
      description: "Complete or cancel the change that `controld readdress` shows. If there is none, correct the peer that differs. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerCertificateExpiring
    expr: max by (code, node) (tripod_health_warnings{code="peer-certificate-expiring"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer's certificate was not renewed."
      description: "Look for the renewal error in `journalctl -u controld` on that peer, and check its clock. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerConfigIgnored
    expr: max by (code, node) (tripod_health_warnings{code="peer-config-ignored"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "controld ignores a part of a configuration file."
      description: "Correct what `controld config --check` reports on that peer, and run `systemctl reload controld`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerConfigInvalid
    expr: max by (code, node) (tripod_health_warnings{code="peer-config-invalid"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "controld cannot start again with its configuration files."
      description: "Correct what `controld config --check` reports on that peer. If it passes, run `systemctl reload controld`, which repeats the check in the service's sandbox, and read `journalctl -u controld`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerDataOutdated
    expr: max by (code, node) (tripod_health_warnings{code="peer-data-outdated"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer has lost its newest Raft data."
      description: "Check that the right disk is mounted at /var/lib/controld, and let the peer catch up with the leader. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerDiskSlow
    expr: max by (code, node) (tripod_health_warnings{code="peer-disk-slow"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer's disk is too slow for the Raft log."
      description: "Check `dmesg` on that peer for disk errors, and look for a RAID rebuild or another workload that saturates the disk. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerKernelTableFull
    expr: max by (code, node) (tripod_health_warnings{code="peer-kernel-table-full"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A kernel table on a peer is nearly full."
      description: "Raise the named limit in /etc/sysctl.d, and run `sysctl --system`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerLagging
    expr: max by (code, node) (tripod_health_warnings{code="peer-lagging"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer is far behind the leader."
      description: "Check that peer's disk latency with `controld doctor`, and its CPU load. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerMemoryLow
    expr: max by (code, node) (tripod_health_warnings{code="peer-memory-low"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The peers' memory is nearly at its limit."
      description: "Delete unneeded objects, or give the peers more memory. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerNotRejoined
    expr: max by (code, node) (tripod_health_warnings{code="peer-not-rejoined"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer has not rejoined after a restore."
      description: "Start controld on that peer, or remove it with `controld member remove NAME`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPeerNotServing
    expr: max by (code, node) (tripod_health_warnings{code="peer-not-serving"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A peer runs, but does not serve."
      description: "Fix the other problems that the peer reports. If there are none, read `journalctl -u controld` there. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPodNetworkFailing
    expr: max by (code, node) (tripod_health_warnings{code="pod-network-failing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A node's pod network is not ready."
      description: "Read `journalctl -u noded -p warning`, and check the node's address and CNI plugins. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPodSandboxUnavailable
    expr: max by (code, node) (tripod_health_warnings{code="pod-sandbox-unavailable"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "containerd cannot start pods."
      description: "Provide the sandbox image, or correct the containerd setting that `noded status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPodSandboxesFailing
    expr: max by (code, node) (tripod_health_warnings{code="pod-sandboxes-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Several pods in a row have failed to start."
      description: "Read the Events of those pods and `journalctl -u containerd`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPodsFrozen
    expr: max by (code, node) (tripod_health_warnings{code="pods-frozen"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "Fencing has frozen the pods of a node."
      description: "Reconnect the node, or bring the other hosts back. If it is the only host left, see `noded fencing release --help`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodPowerControlFailing
    expr: max by (code, node) (tripod_health_warnings{code="power-control-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Power control of a host does not work."
      description: "Check the BMC's address and credentials in the host's Machine object. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRAIDDegraded
    expr: max by (code, node) (tripod_health_warnings{code="raid-degraded"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A software RAID array lacks a disk."
      description: "Replace the failed or missing disk, and add the new one with `mdadm ARRAY --add DEVICE` on that node. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRAIDFailed
    expr: max by (code, node) (tripod_health_warnings{code="raid-failed"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A software RAID array has failed."
      description: "Check the cables and `journalctl -k` on that node, and do not create the array again, because that can destroy its data. If the disks are lost, restore from a backup. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRAIDInactive
    expr: max by (code, node) (tripod_health_warnings{code="raid-inactive"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A software RAID array has not started."
      description: "Run `mdadm --detail ARRAY` on that node, and reconnect the missing disks. If the array is left from an earlier use of the disks, run `mdadm --stop ARRAY`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRAIDMemberFailed
    expr: max by (code, node) (tripod_health_warnings{code="raid-member-failed"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A complete software RAID array has a failed disk."
      description: "Run `mdadm ARRAY --remove failed` on that node, replace the disk, and add the new one as a spare. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRAIDRebuilding
    expr: max by (code, node) (tripod_health_warnings{code="raid-rebuilding"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A software RAID array is rebuilding."
      description: "Remove none of its working disks until the rebuild has ended. `cat /proc/mdstat` on that node shows the time left. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodReaddressFailing
    expr: max by (code, node) (tripod_health_warnings{code="readdress-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer cannot complete an address change."
      description: "Correct the cause that the message names. `controld readdress` shows the progress. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRestoreHeldPods
    expr: max by (code, node) (tripod_health_warnings{code="restore-held-pods"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Pods wait for their volumes after a restore."
      description: "Apply the newer version again, or check the node of the pod that does not stop. `controld why pod NAME` prints the command that ends the wait. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodRevokedKeyTrusted
    expr: max by (code, node) (tripod_health_warnings{code="revoked-key-trusted"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer trusts a revoked signing key."
      description: "Revoke the key on every peer. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSecretsUnrecoverable
    expr: max by (code, node) (tripod_health_warnings{code="secrets-unrecoverable"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A hardened cluster has no recovery key for its Secrets."
      description: "Run `controld recovery-key`, and keep the key outside the cluster. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSecurityOutdated
    expr: max by (code, node) (tripod_health_warnings{code="security-outdated"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The cluster still has the security defaults of an earlier release."
      description: "Resolve what `controld status` names. The cluster then applies the current defaults. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSecurityRolloutBlocked
    expr: max by (code, node) (tripod_health_warnings{code="security-rollout-blocked"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A host cannot apply the security settings."
      description: "Read `journalctl -u controld -u noded` on that host, and fix the cause. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodServingCertificateInvalid
    expr: max by (code, node) (tripod_health_warnings{code="serving-certificate-invalid"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node has no valid serving certificate."
      description: "Check the node's clock, `kubectl get csr` and the leader's journal. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSiteCertificateExpiring
    expr: max by (code, node) (tripod_health_warnings{code="site-certificate-expiring"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A certificate of the site CA is near or past its expiry."
      description: "Have the site CA sign a new chain, and install it with `controld certificates import`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSitePoweringOff
    expr: max by (code, node) (tripod_health_warnings{code="site-powering-off"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The site is powering off."
      description: "Wait until the hosts are off, or run `controld poweroff --cancel` on a peer. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSitePoweringOn
    expr: max by (code, node) (tripod_health_warnings{code="site-powering-on"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The site is waiting for its hosts after a power-off."
      description: "Switch the missing hosts on. If one will not return, run `controld poweroff --cancel` so that its pods can move. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSiteSettingsDiffer
    expr: max by (code, node) (tripod_health_warnings{code="site-settings-differ"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The peers have different values for a setting of the site."
      description: "Correct the key in controld.yaml on a peer that has the wrong value, and run `systemctl reload controld` there. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSiteSettingsNotApplied
    expr: max by (code, node) (tripod_health_warnings{code="site-settings-not-applied"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A peer's settings are not those of the site."
      description: "Run `systemctl reload controld` on that peer, and correct what `journalctl -u controld` reports. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSiteSettingsTakenBack
    expr: max by (code, node) (tripod_health_warnings{code="site-settings-taken-back"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A setting was taken back, because a peer did not serve with it."
      description: "`controld config` shows the reason. Set a corrected value. To keep the old one, run `controld config export | controld config apply -`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSiteWorkFailing
    expr: max by (code, node) (tripod_health_warnings{code="site-work-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The leader cannot set up what the site file lists for Ceph."
      description: "Correct the cause that the message names. The leader tries again within two minutes. To cancel the work, apply a site file that does not list it. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodSplitBrain
    expr: max by (code, node) (tripod_health_warnings{code="split-brain"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "Two copies of the cluster exist."
      description: "Decide which copy to keep, and run the command from the message on the peers that it names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodStandbyFailing
    expr: max by (code, node) (tripod_health_warnings{code="standby-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A follower's standby scheduler is failing."
      description: "Read `journalctl -u controld` on that peer. controld restarts the scheduler automatically, but a failover to that peer may take longer. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodStaticPodFailing
    expr: max by (code, node) (tripod_health_warnings{code="static-pod-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A static pod has a problem."
      description: "Correct or remove the manifest that `noded status` names. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodStoragePoolFailing
    expr: max by (code, node) (tripod_health_warnings{code="storage-pool-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A storage pool has a problem."
      description: "Check that the pool's disk is present and has free space. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodStoragePoolFillingUp
    expr: max by (code, node) (tripod_health_warnings{code="storage-pool-filling-up"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A storage pool is running out of space."
      description: "Delete PVCs or snapshots that are no longer needed, or give the pool more disk space. `noded status` on that node shows the pool. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodTimeNotSynchronized
    expr: max by (code, node) (tripod_health_warnings{code="time-not-synchronized"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A host cannot get the time from the peers."
      description: "Run `chronyc sources` on the host. Check that chrony runs on the peers, and that UDP port 123 and TCP port 4460 are open there. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodTimeSetupFailed
    expr: max by (code, node) (tripod_health_warnings{code="time-setup-failed"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A host's time service does not work."
      description: "Read `journalctl -u chrony` on the host, correct the cause, and run `systemctl restart chrony`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodTimeSourceRefused
    expr: max by (code, node) (tripod_health_warnings{code="time-source-refused"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "chrony refuses a host's time source."
      description: "Run `chronyc selectdata -a -v` on the host. Remove unreachable NTS sources from chrony's configuration, or raise maxdistance, and run `systemctl restart chrony`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVIPLinkDown
    expr: max by (code, node) (tripod_health_warnings{code="vip-link-down"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "The interface of the virtual IP has no link."
      description: "Check that interface's cable and switch port. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeFillingUp
    expr: max by (code, node) (tripod_health_warnings{code="volume-filling-up"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A PVC is running out of space."
      description: "Delete files in the volume, or expand the PVC. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeFull
    expr: max by (code, node) (tripod_health_warnings{code="volume-full"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A PVC is full."
      description: "Delete files in the volume, or expand the PVC. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeMissing
    expr: max by (code, node) (tripod_health_warnings{code="volume-missing"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "A pod's local volume is missing."
      description: "Mount the disk that holds the volume, or restore the data from a backup. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeRestoreFailing
    expr: max by (code, node) (tripod_health_warnings{code="volume-restore-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A volume cannot be restored."
      description: "Correct the cause that `controld backup status` shows, or delete the PVC and restore it from another set. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeUnprotected
    expr: max by (code, node) (tripod_health_warnings{code="volume-unprotected"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A volume has no recent copy on another host."
      description: "Correct the cause. If the data may be lost, annotate the PVC or its namespace with backup.tripod.dev/exclude=true. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodVolumeUnstageBlocked
    expr: max by (code, node) (tripod_health_warnings{code="volume-unstage-blocked"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A node cannot release a volume."
      description: "Check what still uses the volume on that node, and read the CSI driver's log. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
  - alert: TripodWorkloadFailing
    expr: max by (code, node) (tripod_health_warnings{code="workload-failing"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "A workload stays unavailable or keeps crashing."
      description: "Run `kubectl tripod why KIND NAMESPACE/NAME`. For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
