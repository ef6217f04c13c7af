package health

// The codes of warnings about a node.
var (
	NodeNotReady = define(Definition{
		Code: "node-not-ready", Severity: SeverityCritical,
		Title:    "A node is NotReady",
		NextStep: "Check the host's power and network, and then `noded status` and `journalctl -u noded` there. If it is permanently gone, run `controld node replace NAME`.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	})
	NodeCriticalProblem = define(Definition{
		Code: "node-critical-problem", Severity: SeverityCritical,
		Title:    "A Ready node has a critical problem",
		NextStep: "Run `noded status` on that node.",
		Page:     "operate/monitoring.md#node-status",
	})
	NodePressure = define(Definition{
		Code: "node-pressure", Severity: SeverityWarning, Alert: "TripodNodeUnderPressure",
		Title:    "A node is short of disk space, memory or process IDs",
		NextStep: "Free some of that resource on the node, or move pods to other nodes.",
		Page:     "workloads/eviction.md",
	})
	NodeUnreachable = define(Definition{
		Code: "node-unreachable", Severity: SeverityWarning,
		Title:    "No peer can connect to a node",
		NextStep: "Allow connections from the peers to the node's kubelet API, TCP 10250 by default.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	})
	NodePartlyUnreachable = define(Definition{
		Code: "node-partly-unreachable", Severity: SeverityInfo, OnDemand: true,
		Title:    "Some peers cannot connect to a node",
		NextStep: "Check the routes and firewall rules between the named peers and the node.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	})
	NodedNotRunning = define(Definition{
		Code: "noded-not-running", Severity: SeverityCritical, OnDemand: true,
		Title:    "noded does not answer on its host",
		NextStep: "Fix the cause that the message names, and check `systemctl status noded`.",
		Page:     "troubleshoot/troubleshooting-nodes.md",
	})
	NodeSyncStuck = define(Definition{
		Code: "node-sync-stuck", Severity: SeverityCritical, Alert: "TripodNodeHangs",
		Title:    "The sync loop of noded is not running",
		NextStep: "Read `journalctl -u noded -p warning`. If this persists, run `systemctl restart noded`; pods keep running.",
	})
	NodeHeartbeatFailing = define(Definition{
		Code: "node-heartbeat-failing", Severity: SeverityCritical,
		Title:    "A node cannot renew its Lease",
		NextStep: "Check that the peers are serving, and that the node reaches their API port, TCP 6443 by default.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	})
	NodeNotRegistered = define(Definition{
		Code: "node-not-registered", Severity: SeverityCritical,
		Title:    "A node cannot register",
		NextStep: "Fix the error from the API server. If it is Unauthorized, the node may have been removed, and must join again. After a timeout, run `controld status` on a peer.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	})
	NodeFeedDenied = define(Definition{
		Code: "node-feed-denied", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node may not read the cluster's settings",
		NextStep: "Check the ClusterRole and ClusterRoleBinding tripod:node-feed, and any webhook that rejects them or denies the node.",
	})
	NodeOffline = define(Definition{
		Code: "node-offline", Severity: SeverityCritical,
		Title:    "A node runs its pods without the control plane",
		NextStep: "Start the peers, or repair the network between them and the node. A node that was removed must join again.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	})
	NodeCertificateExpired = define(Definition{
		Code: "node-certificate-expired", Severity: SeverityCritical,
		Title:    "A node's client certificate has expired",
		NextStep: "Check the host's clock. If it is correct, join the node again with a new token.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-nodes-certificate-is-missing-or-expired",
	})
	ServingCertificateInvalid = define(Definition{
		Code: "serving-certificate-invalid", Severity: SeverityWarning,
		Title:    "A node has no valid serving certificate",
		NextStep: "Check the node's clock, `kubectl get csr` and the leader's journal.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-nodes-certificate-is-missing-or-expired",
	})
	ContainerRuntimeFailing = define(Definition{
		Code: "container-runtime-failing", Severity: SeverityCritical, Relay: RelayIfLasting,
		Title:    "containerd is down or misconfigured",
		NextStep: "Check `systemctl status containerd` and /etc/containerd/config.toml.",
		Page:     "operate/containerd.md",
	})
	PodSandboxUnavailable = define(Definition{
		Code: "pod-sandbox-unavailable", Severity: SeverityCritical,
		Title:    "containerd cannot start pods",
		NextStep: "Provide the sandbox image, or correct the containerd setting that `noded status` names.",
		Page:     "operate/containerd.md",
	})
	PodSandboxesFailing = define(Definition{
		Code: "pod-sandboxes-failing", Severity: SeverityWarning,
		Title:    "Several pods in a row have failed to start",
		NextStep: "Read the Events of those pods and `journalctl -u containerd`.",
		Page:     "troubleshoot/troubleshooting-pods.md",
	})
	PodNetworkFailing = define(Definition{
		Code: "pod-network-failing", Severity: SeverityCritical,
		Title:    "A node's pod network is not ready",
		NextStep: "Read `journalctl -u noded -p warning`, and check the node's address and CNI plugins.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	})
	HostNetworkConflict = define(Definition{
		Code: "host-network-conflict", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A firewall rule or a network setting of the host blocks pod traffic",
		NextStep: "Remove or change the rule, route or setting that `noded status` names.",
		Page:     "troubleshoot/troubleshooting-pods.md#a-service-or-pod-is-unreachable",
	})
	HostLeftovers = define(Definition{
		Code: "host-leftovers", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node has services or network rules of another distribution or CNI",
		NextStep: "Run the command that `noded status` names.",
		Page:     "install/preflight.md#leftovers-of-another-distribution",
	})
	ServiceRulesFailing = define(Definition{
		Code: "service-rules-failing", Severity: SeverityCritical, Alert: "TripodServiceRulesFail",
		Title:    "A node cannot program its Service rules",
		NextStep: "Look for the kernel's error in `journalctl -u noded -p warning`.",
		Page:     "troubleshoot/troubleshooting-pods.md#a-service-or-pod-is-unreachable",
	})
	ClusterDNSFailing = define(Definition{
		Code: "cluster-dns-failing", Severity: SeverityCritical,
		Title:    "A node's DNS server has a problem",
		NextStep: "Read `journalctl -u noded -p warning`, and check that no other program uses the DNS address.",
		Page:     "troubleshoot/troubleshooting-pods.md#dns-lookups-fail",
	})
	DNSSettingsNotApplied = define(Definition{
		Code: "dns-settings-not-applied", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node does not use all of the cluster's DNS settings",
		NextStep: "Run `controld dns`, and upgrade the hosts or remove the entry that the message names.",
		Page:     "networking/dns.md#check-the-settings",
	})
	LogForwardingFailing = define(Definition{
		Code: "log-forwarding-failing", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node cannot forward container logs to the syslog server",
		NextStep: "Check that the server in `containerLogSyslog` runs, and that the node reaches it. The node then sends the lines that its log files still have.",
		Page:     "operate/log-forwarding.md#if-the-server-is-down",
	})
	NodeSettingsRefused = define(Definition{
		Code: "node-settings-refused", Severity: SeverityWarning,
		Title:    "A node has refused or taken back a setting of the site",
		NextStep: "Change the value in the site file, or give the node an override. If you repair the host instead, run `systemctl reload noded` there.",
		Page:     "operate/noded.md#if-a-node-refuses-a-value",
	})
	NodeSettingsPending = define(Definition{
		Code: "node-settings-pending", Severity: SeverityInfo,
		Title:    "Some nodes do not use the site's latest settings yet",
		NextStep: "Wait a few minutes. If a node stays on the list, upgrade it, or run `noded status` there.",
		Page:     "operate/noded.md#settings-for-all-nodes",
	})
	NodeSettingsOverridden = define(Definition{
		Code: "node-settings-overridden", Severity: SeverityInfo,
		Title:    "A node's noded.yaml differs from the site's settings",
		NextStep: "To use the site's value, remove the key from /etc/noded/noded.yaml and run `systemctl restart noded`.",
		Page:     "operate/noded.md#which-value-applies",
	})
	LoadBalancerAnnouncementFailing = define(Definition{
		Code: "load-balancer-announcement-failing", Severity: SeverityCritical,
		Title:    "A node cannot announce a LoadBalancer address",
		NextStep: "Check that the node has a working interface in the network of the address pool.",
		Page:     "networking/loadbalancers.md",
	})
	BGPFailing = define(Definition{
		Code: "bgp-failing", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A BGP session or advertisement is failing",
		NextStep: "Compare the BGPPeer object with the router's configuration, and check the connection to the router.",
		Page:     "networking/bgp.md",
	})
	NetworkPoliciesFailing = define(Definition{
		Code: "network-policies-failing", Severity: SeverityCritical,
		Title:    "A node cannot update its network policy rules",
		NextStep: "Read `journalctl -u noded -p warning`, and check that the node reaches the peers.",
		Page:     "networking/policies.md",
	})
	NodeSupplyFailing = define(Definition{
		Code: "node-supply-failing", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node cannot use the built-in registry or apt repository",
		NextStep: "Read `journalctl -u noded -p warning`, and fix the cause.",
		Page:     "applications/supply.md",
	})
	NodeConfigInvalid = define(Definition{
		Code: "node-config-invalid", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "noded cannot start again with its configuration file",
		NextStep: "Correct /etc/noded/noded.yaml, and validate it with `noded config --check`.",
		Page:     "troubleshoot/troubleshooting-nodes.md#the-configuration-is-rejected",
	})
	NodeConfigUnsupported = define(Definition{
		Code: "node-config-unsupported", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node cannot apply some of its settings",
		NextStep: "Correct or remove those settings in /etc/noded/noded.yaml.",
		Page:     "troubleshoot/troubleshooting-nodes.md#the-configuration-is-rejected",
	})
	FencingAgentFailing = define(Definition{
		Code: "fencing-agent-failing", Severity: SeverityWarning,
		Title:    "Fencing has a problem on a node",
		NextStep: "Run `noded fencing status` on that node.",
		Page:     "availability/fencing.md#troubleshooting",
	})
	PodsFrozen = define(Definition{
		Code: "pods-frozen", Severity: SeverityCritical,
		Title:    "Fencing has frozen the pods of a node",
		NextStep: "Reconnect the node, or bring the other hosts back. If it is the only host left, see `noded fencing release --help`.",
		Page:     "availability/fencing-nodes.md#run-pods-on-a-lone-surviving-node",
	})
	StaticPodFailing = define(Definition{
		Code: "static-pod-failing", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A static pod has a problem",
		NextStep: "Correct or remove the manifest that `noded status` names.",
		Page:     "workloads/static-pods.md",
	})
	ImageArchiveInvalid = define(Definition{
		Code: "image-archive-invalid", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "An image archive cannot be imported",
		NextStep: "Replace or remove the archive that `noded status` names.",
		Page:     "troubleshoot/troubleshooting-pods.md#an-image-is-missing",
	})
	StoragePoolFailing = define(Definition{
		Code: "storage-pool-failing", Severity: SeverityWarning,
		Title:    "A storage pool has a problem",
		NextStep: "Check that the pool's disk is present and has free space.",
		Page:     "storage/storage-pools.md",
	})
	VolumeMissing = define(Definition{
		Code: "volume-missing", Severity: SeverityCritical,
		Title:    "A pod's local volume is missing",
		NextStep: "Mount the disk that holds the volume, or restore the data from a backup.",
		Page:     "storage/volume-recovery.md",
	})
	VolumeUnstageBlocked = define(Definition{
		Code: "volume-unstage-blocked", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A node cannot release a volume",
		NextStep: "Check what still uses the volume on that node, and read the CSI driver's log.",
		Page:     "storage/csi.md",
	})
	HostSettingRisky = define(Definition{
		Code: "host-setting-risky", Severity: SeverityInfo,
		Title:    "A setting of the host may break some pods",
		NextStep: "Change the setting that the message names.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	})
	NodeKernelTableFull = define(Definition{
		Code: "node-kernel-table-full", Severity: SeverityInfo,
		Title:    "A kernel table on a node is nearly full",
		NextStep: "Raise the named limit in /etc/sysctl.d, and run `sysctl --system`.",
		Page:     "networking/pod-network.md#kernel-settings",
	})
)
