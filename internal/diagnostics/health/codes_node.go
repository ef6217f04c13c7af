package health

// The codes of warnings about a node.
const (
	NodeNotReady                    Code = "node-not-ready"
	NodePressure                    Code = "node-pressure"
	NodeUnreachable                 Code = "node-unreachable"
	NodePartlyUnreachable           Code = "node-partly-unreachable"
	NodedNotRunning                 Code = "noded-not-running"
	NodeSyncStuck                   Code = "node-sync-stuck"
	NodeHeartbeatFailing            Code = "node-heartbeat-failing"
	NodeNotRegistered               Code = "node-not-registered"
	NodeOffline                     Code = "node-offline"
	NodeCertificateExpired          Code = "node-certificate-expired"
	ServingCertificateInvalid       Code = "serving-certificate-invalid"
	ContainerRuntimeFailing         Code = "container-runtime-failing"
	PodSandboxUnavailable           Code = "pod-sandbox-unavailable"
	PodSandboxesFailing             Code = "pod-sandboxes-failing"
	PodNetworkFailing               Code = "pod-network-failing"
	HostNetworkConflict             Code = "host-network-conflict"
	ServiceRulesFailing             Code = "service-rules-failing"
	ClusterDNSFailing               Code = "cluster-dns-failing"
	LoadBalancerAnnouncementFailing Code = "load-balancer-announcement-failing"
	BGPFailing                      Code = "bgp-failing"
	NetworkPoliciesFailing          Code = "network-policies-failing"
	NodeSupplyFailing               Code = "node-supply-failing"
	NodeConfigInvalid               Code = "node-config-invalid"
	NodeConfigUnsupported           Code = "node-config-unsupported"
	FencingAgentFailing             Code = "fencing-agent-failing"
	PodsFrozen                      Code = "pods-frozen"
	StaticPodFailing                Code = "static-pod-failing"
	ImageArchiveInvalid             Code = "image-archive-invalid"
	StoragePoolFailing              Code = "storage-pool-failing"
	VolumeMissing                   Code = "volume-missing"
	VolumeUnstageBlocked            Code = "volume-unstage-blocked"
	HostSettingRisky                Code = "host-setting-risky"
	NodeKernelTableFull             Code = "node-kernel-table-full"
)

var nodeDefinitions = []Definition{
	{
		Code: NodeNotReady, Severity: SeverityCritical,
		Title:    "A node is NotReady",
		NextStep: "Check the host's power and network, and then `noded status` and `journalctl -u noded` there.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	},
	{
		Code: NodePressure, Severity: SeverityWarning, Alert: "TripodNodeUnderPressure",
		Title:    "A node is short of disk space, memory or process IDs",
		NextStep: "Free some of that resource on the node, or move pods to other nodes.",
		Page:     "workloads/eviction.md",
	},
	{
		Code: NodeUnreachable, Severity: SeverityWarning,
		Title:    "No peer can connect to a node",
		NextStep: "Allow connections from the peers to the node's kubelet API, TCP 10250 by default.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	},
	{
		Code: NodePartlyUnreachable, Severity: SeverityInfo, OnDemand: true,
		Title:    "Some peers cannot connect to a node",
		NextStep: "Check the routes and firewall rules between the named peers and the node.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	},
	{
		Code: NodedNotRunning, Severity: SeverityCritical, OnDemand: true,
		Title:    "noded does not answer on its host",
		NextStep: "Fix the cause that the message names, and check `systemctl status noded`.",
		Page:     "troubleshoot/troubleshooting-nodes.md",
	},
	{
		Code: NodeSyncStuck, Severity: SeverityCritical, Alert: "TripodNodeHangs",
		Title:    "The sync loop of noded is not running",
		NextStep: "Read `journalctl -u noded -p warning`. If this persists, run `systemctl restart noded`; pods keep running.",
	},
	{
		Code: NodeHeartbeatFailing, Severity: SeverityCritical,
		Title:    "A node cannot renew its Lease",
		NextStep: "Check that the peers are serving, and that the node reaches their API port, TCP 6443 by default.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	},
	{
		Code: NodeNotRegistered, Severity: SeverityCritical,
		Title:    "A node cannot register",
		NextStep: "Fix the error from the API server. After a timeout, run `controld status` on a peer.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	},
	{
		Code: NodeOffline, Severity: SeverityCritical,
		Title:    "A node runs its pods without the control plane",
		NextStep: "Start the peers, or repair the network between them and the node.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	},
	{
		Code: NodeCertificateExpired, Severity: SeverityCritical,
		Title:    "A node's client certificate has expired",
		NextStep: "Check the host's clock. If it is correct, join the node again with a new token.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-nodes-certificate-is-missing-or-expired",
	},
	{
		Code: ServingCertificateInvalid, Severity: SeverityWarning,
		Title:    "A node has no valid serving certificate",
		NextStep: "Check the node's clock, `kubectl get csr` and the leader's journal.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-nodes-certificate-is-missing-or-expired",
	},
	{
		Code: ContainerRuntimeFailing, Severity: SeverityCritical,
		Title:    "containerd is down or misconfigured",
		NextStep: "Check `systemctl status containerd` and /etc/containerd/config.toml.",
		Page:     "operate/containerd.md",
	},
	{
		Code: PodSandboxUnavailable, Severity: SeverityCritical,
		Title:    "containerd cannot start pods",
		NextStep: "Provide the sandbox image, or correct the containerd setting that `noded status` names.",
		Page:     "operate/containerd.md",
	},
	{
		Code: PodSandboxesFailing, Severity: SeverityWarning,
		Title:    "Several pods in a row have failed to start",
		NextStep: "Read the Events of those pods and `journalctl -u containerd`.",
		Page:     "troubleshoot/troubleshooting-pods.md",
	},
	{
		Code: PodNetworkFailing, Severity: SeverityCritical,
		Title:    "A node's pod network is not ready",
		NextStep: "Read `journalctl -u noded -p warning`, and check the node's address and CNI plugins.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-notready",
	},
	{
		Code: HostNetworkConflict, Severity: SeverityWarning,
		Title:    "A firewall rule or a network setting of the host blocks pod traffic",
		NextStep: "Remove or change the rule, route or setting that `noded status` names.",
		Page:     "troubleshoot/troubleshooting-pods.md#a-service-or-pod-is-unreachable",
	},
	{
		Code: ServiceRulesFailing, Severity: SeverityCritical, Alert: "TripodServiceRulesFail",
		Title:    "A node cannot program its Service rules",
		NextStep: "Look for the kernel's error in `journalctl -u noded -p warning`.",
		Page:     "troubleshoot/troubleshooting-pods.md#a-service-or-pod-is-unreachable",
	},
	{
		Code: ClusterDNSFailing, Severity: SeverityCritical,
		Title:    "A node's DNS server has a problem",
		NextStep: "Read `journalctl -u noded -p warning`, and check that no other program uses the DNS address.",
		Page:     "troubleshoot/troubleshooting-pods.md#dns-lookups-fail",
	},
	{
		Code: LoadBalancerAnnouncementFailing, Severity: SeverityCritical,
		Title:    "A node cannot announce a LoadBalancer address",
		NextStep: "Check that the node has a working interface in the network of the address pool.",
		Page:     "networking/loadbalancers.md",
	},
	{
		Code: BGPFailing, Severity: SeverityWarning,
		Title:    "A BGP session or advertisement is failing",
		NextStep: "Compare the BGPPeer object with the router's configuration, and check the connection to the router.",
		Page:     "networking/bgp.md",
	},
	{
		Code: NetworkPoliciesFailing, Severity: SeverityCritical,
		Title:    "A node cannot update its network policy rules",
		NextStep: "Read `journalctl -u noded -p warning`, and check that the node reaches the peers.",
		Page:     "networking/policies.md",
	},
	{
		Code: NodeSupplyFailing, Severity: SeverityWarning,
		Title:    "A node cannot use the built-in registry or apt repository",
		NextStep: "Read `journalctl -u noded -p warning`, and fix the cause.",
		Page:     "applications/supply.md",
	},
	{
		Code: NodeConfigInvalid, Severity: SeverityWarning,
		Title:    "noded cannot start again with its configuration file",
		NextStep: "Correct /etc/noded/noded.yaml, and validate it with `noded config --check`.",
		Page:     "troubleshoot/troubleshooting-nodes.md#the-configuration-is-rejected",
	},
	{
		Code: NodeConfigUnsupported, Severity: SeverityWarning,
		Title:    "A node cannot apply some of its settings",
		NextStep: "Correct or remove those settings in /etc/noded/noded.yaml.",
		Page:     "troubleshoot/troubleshooting-nodes.md#the-configuration-is-rejected",
	},
	{
		Code: FencingAgentFailing, Severity: SeverityWarning,
		Title:    "Fencing has a problem on a node",
		NextStep: "Run `noded fencing status` on that node.",
		Page:     "availability/fencing.md#troubleshooting",
	},
	{
		Code: PodsFrozen, Severity: SeverityCritical,
		Title:    "Fencing has frozen the pods of a node",
		NextStep: "Reconnect the node, or bring the other hosts back. If it is the only host left, see `noded fencing release --help`.",
		Page:     "availability/fencing-nodes.md#run-pods-on-a-lone-surviving-node",
	},
	{
		Code: StaticPodFailing, Severity: SeverityWarning,
		Title:    "A static pod has a problem",
		NextStep: "Correct or remove the manifest that `noded status` names.",
		Page:     "workloads/static-pods.md",
	},
	{
		Code: ImageArchiveInvalid, Severity: SeverityWarning,
		Title:    "An image archive cannot be imported",
		NextStep: "Replace or remove the archive that `noded status` names.",
		Page:     "troubleshoot/troubleshooting-pods.md#an-image-is-missing",
	},
	{
		Code: StoragePoolFailing, Severity: SeverityWarning,
		Title:    "A storage pool has a problem",
		NextStep: "Check that the pool's disk is present and has free space.",
		Page:     "storage/storage-pools.md",
	},
	{
		Code: VolumeMissing, Severity: SeverityCritical,
		Title:    "A pod's local volume is missing",
		NextStep: "Mount the disk that holds the volume, or restore the data from a backup.",
		Page:     "storage/volume-recovery.md",
	},
	{
		Code: VolumeUnstageBlocked, Severity: SeverityWarning,
		Title:    "A node cannot release a volume",
		NextStep: "Check what still uses the volume on that node, and read the CSI driver's log.",
		Page:     "storage/csi.md",
	},
	{
		Code: HostSettingRisky, Severity: SeverityInfo,
		Title:    "A setting of the host may break some pods",
		NextStep: "Change the setting that the message names.",
		Page:     "troubleshoot/troubleshooting-nodes.md#a-node-is-ready-but-some-things-fail",
	},
	{
		Code: NodeKernelTableFull, Severity: SeverityInfo,
		Title:    "A kernel table on a node is nearly full",
		NextStep: "Raise the named limit in /etc/sysctl.d, and run `sysctl --system`.",
		Page:     "networking/pod-network.md#kernel-settings",
	},
}
