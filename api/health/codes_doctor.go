package health

// The findings of `controld doctor`.
var (
	HostUnreachable = define(Definition{
		Code: "host-unreachable", Severity: SeverityCritical, OnDemand: true, Page: "networking/ports.md",
		Title:    "A host does not respond",
		NextStep: "Check the host's power, its network cable and its switch port. If it is up, check `ip address` there, and that its firewall admits the peers.",
	})
	DaemonUnreachable = define(Definition{
		Code: "daemon-unreachable", Severity: SeverityCritical, OnDemand: true, Page: "networking/ports.md",
		Title:    "A host is up, but controld or noded does not respond there",
		NextStep: "Run `systemctl status controld noded` on the host. If the daemon is running, open its port in the firewall.",
	})
	DoctorIncomplete = define(Definition{
		Code: "doctor-incomplete", Severity: SeverityWarning, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "Some checks could not be completed",
		NextStep: "Fix the other findings, and run `controld doctor` again. If this one remains, read `journalctl -u controld -u noded` on the host.",
	})
	UnknownNodeProblem = define(Definition{
		Code: "unknown-node-problem", Severity: SeverityWarning, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "A node reports a problem that this peer's release does not know",
		NextStep: "Run `noded status` on the node.",
	})
	DiskFull = define(Definition{
		Code: "disk-full", Severity: SeverityCritical, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "A file system is almost full",
		NextStep: "Free some space, or enlarge the file system. `du -xh -d2 MOUNTPOINT` shows what uses it.",
	})
	DiskSlow = define(Definition{
		Code: "disk-slow", Severity: SeverityWarning, OnDemand: true, Page: "install/requirements.md",
		Title:    "A disk is slow",
		NextStep: "Check `dmesg` for disk errors, and look for another workload that saturates the disk. If there is none, move the directory to an SSD.",
	})
	DiskFailing = define(Definition{
		Code: "disk-failing", Severity: SeverityCritical, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "A file system cannot be read or written",
		NextStep: "Check `dmesg` for disk errors, and `findmnt` for a file system that has become read-only. Repair the file system or replace the disk.",
	})
	LinkDown = define(Definition{
		Code: "link-down", Severity: SeverityWarning, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "A network interface has lost its link",
		NextStep: "Check the interface's cable and switch port. If it is disabled, run `ip link set INTERFACE up`. If it is no longer used, remove its configuration and run `ip link set INTERFACE down`.",
	})
	ClockOffset = define(Definition{
		Code: "clock-offset", Severity: SeverityWarning, OnDemand: true, Page: "operate/time.md#check-the-clocks",
		Title:    "A host's clock differs from the cluster's",
		NextStep: "Compare `date` on both hosts with the true time. On the wrong one, run `chronyc sources` and repair its time source. If it has none, install chrony there and on the peers.",
	})
	PodAttachFailed = define(Definition{
		Code: "pod-attach-failed", Severity: SeverityCritical, OnDemand: true, Page: "networking/pod-network.md",
		Title:    "A new pod would get no network",
		NextStep: "Run `noded status` on the node. If its pod CIDR has no free address, move some pods to other nodes.",
	})
	PodTrafficBlocked = define(Definition{
		Code: "pod-traffic-blocked", Severity: SeverityCritical, OnDemand: true, Page: "networking/ports.md",
		Title:    "Pods on different nodes cannot reach each other",
		NextStep: "Allow the pod network, and the UDP ports of VXLAN and WireGuard if they are in use, in every firewall on and between the nodes.",
	})
	MTUMismatch = define(Definition{
		Code: "mtu-mismatch", Severity: SeverityCritical, OnDemand: true, Page: "networking/pod-network.md#settings",
		Title:    "Large packets between pods are lost",
		NextStep: "Set the same MTU on the interfaces and switch ports of all nodes; `ip link` shows it. If the network cannot carry it, lower network.mtu in noded.yaml on every node and restart noded.",
	})
	FirewallRuleSuspected = define(Definition{
		Code: "firewall-rule-suspected", Severity: SeverityWarning, OnDemand: true, Page: "networking/pod-network.md#host-firewalls-and-other-programs",
		Title:    "Another program's firewall rule may block the cluster's traffic",
		NextStep: "Read the rule with `nft -a list ruleset`. Accept the pod network before it, or delete it. Make the same change in the firewall's configuration.",
	})
	DNSLookupFailed = define(Definition{
		Code: "dns-lookup-failed", Severity: SeverityCritical, OnDemand: true, Page: "networking/dns.md",
		Title:    "Pods cannot resolve the cluster's names",
		NextStep: "Run `noded status` on the node, and allow UDP and TCP port 53 from the pod network in its firewall. If you run your own DNS server, check its pods.",
	})
	UpstreamDNSUnreachable = define(Definition{
		Code: "upstream-dns-unreachable", Severity: SeverityWarning, OnDemand: true, Page: "networking/dns.md#set-upstream-servers",
		Title:    "An upstream DNS server does not respond",
		NextStep: "Repair the server, or correct its address with `controld dns` or in the node's /etc/resolv.conf. If the site has no name server, list none.",
	})
	DNSForwardingLoop = define(Definition{
		Code: "dns-forwarding-loop", Severity: SeverityWarning, OnDemand: true, Page: "networking/dns.md#check-the-settings",
		Title:    "An upstream DNS server forwards queries back to cluster DNS",
		NextStep: "Make the server forward only the cluster domain to cluster DNS, or set another server with `controld dns`.",
	})
	ServiceUnreachable = define(Definition{
		Code: "service-unreachable", Severity: SeverityCritical, OnDemand: true, Page: "networking/services.md",
		Title:    "Pods cannot connect to a Service",
		NextStep: "Run `noded status` on the node, and allow the API port from the pod network in the firewalls of the node and the peers.",
	})
	VIPUnreachable = define(Definition{
		Code: "vip-unreachable", Severity: SeverityCritical, OnDemand: true, Page: "networking/ports.md",
		Title:    "The API is unreachable at the virtual IP",
		NextStep: "Allow the API port for the virtual IP in the peers' firewalls. If it is not a usable address of their network, change it with `controld readdress OLD=NEW`.",
	})
	VIPConflict = define(Definition{
		Code: "vip-conflict", Severity: SeverityCritical, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "A machine other than the leader has the virtual IP",
		NextStep: "Remove the address from that machine and from DHCP ranges, or change the virtual IP with `controld readdress OLD=NEW`.",
	})
	LoadBalancerUnreachable = define(Definition{
		Code: "load-balancer-unreachable", Severity: SeverityCritical, OnDemand: true, Page: "networking/loadbalancers.md",
		Title:    "A LoadBalancer address is unreachable",
		NextStep: "Run `controld why service NAMESPACE/NAME`. Check that the Service's pods listen on its target port, and that the switch ports of all nodes carry the address's VLAN.",
	})
	LoadBalancerPending = define(Definition{
		Code: "load-balancer-pending", Severity: SeverityWarning, OnDemand: true, Page: "networking/loadbalancers.md",
		Title:    "A LoadBalancer Service has no address",
		NextStep: "Run `controld why service NAMESPACE/NAME`. Create or enlarge an address pool, or change the Service's type.",
	})
	SupplyPullFailed = define(Definition{
		Code: "supply-pull-failed", Severity: SeverityCritical, OnDemand: true, Page: "operate/containerd.md",
		Title:    "A node cannot pull from the built-in registry",
		NextStep: "Run `controld supply` on the peer and `noded status` on the node. If only containerd fails, check its registry and proxy settings.",
	})
	VolumeProbeFailed = define(Definition{
		Code: "volume-probe-failed", Severity: SeverityCritical, OnDemand: true, Page: "storage/storage-pools.md",
		Title:    "A storage pool cannot provide a working volume",
		NextStep: "Run `noded status` on the node, and check `dmesg` for errors of the pool's disk.",
	})
	WebhookFailing = define(Definition{
		Code: "webhook-failing", Severity: SeverityCritical, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "An admission webhook cannot be called",
		NextStep: "Repair the webhook's pods, Service or caBundle. If its application was removed, find its configuration with `kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations` and delete it.",
	})
	AggregatedAPIFailing = define(Definition{
		Code: "aggregated-api-failing", Severity: SeverityCritical, OnDemand: true, Page: "troubleshoot/doctor.md#checks",
		Title:    "An aggregated API does not respond",
		NextStep: "Repair the pods behind the API's Service. If its application was removed, run `kubectl delete apiservice NAME`.",
	})
	ImageUnavailable = define(Definition{
		Code: "image-unavailable", Severity: SeverityWarning, OnDemand: true, Page: "applications/supply.md",
		Title:    "Pods cannot get their image",
		NextStep: "Add the image with `controld supply add`, or correct the image name or the pull secret of the workload.",
	})
	NodeRunsKubelet = define(Definition{
		Code: "node-runs-kubelet", Severity: SeverityWarning, OnDemand: true, Page: "operate/adding-and-removing-nodes.md",
		Title:    "A node runs kubelet instead of noded",
		NextStep: "Drain the node, remove kubelet and kube-proxy from its host, and join it with `noded join`.",
	})
	PodsNotRunning = define(Definition{
		Code: "pods-not-running", Severity: SeverityInfo, OnDemand: true, Page: "troubleshoot/troubleshooting-pods.md",
		Title:    "Some pods are not running",
		NextStep: "Run `kubectl describe pod` for each, and `kubectl logs --previous` for one that crashes.",
	})
	OOMLoop = define(Definition{
		Code: "oom-loop", Severity: SeverityWarning, OnDemand: true, Page: "troubleshoot/troubleshooting-pods.md",
		Title:    "A container keeps running out of memory",
		NextStep: "Raise resources.limits.memory in the workload, or reduce its memory use. If it has no limit, raise its memory request or add memory to the node.",
	})
)
