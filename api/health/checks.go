package health

import "fmt"

// Check is the stable name of a check. Its methods create its results.
type Check string

// Phase is a set of occasions on which a check runs.
type Phase uint8

// The phases. PhasePeer and PhaseNode are the preflight checks of controld and noded.
const (
	PhasePeer Phase = 1 << iota
	PhaseNode
	PhaseStatus
	PhaseDoctor
	PhaseUpgrade
)

type checkDefinition struct {
	name     Check
	phases   Phase
	passesIf string // Markdown for the manual
}

var checkDefinitions []checkDefinition

func defineCheck(name Check, phases Phase, passesIf string) Check {
	checkDefinitions = append(checkDefinitions, checkDefinition{name, phases, passesIf})
	return name
}

// Checks returns the checks of a phase, in the order of their definitions.
func (p Phase) Checks() (checks []Check) {
	for _, d := range checkDefinitions {
		if d.phases&p != 0 {
			checks = append(checks, d.name)
		}
	}
	return checks
}

// The checks. `controld doctor` reports its checks in this order.
var (
	CheckHosts     = defineCheck("hosts", PhaseDoctor|PhaseUpgrade, "Both daemons respond, unless the host was switched off on purpose. An upgrade needs every host that it does not skip to be healthy. With `--system` or `--reboot`, Ceph must be able to do without each of them.")
	CheckStatus    = defineCheck("status", PhaseDoctor, "Neither status command reports a problem.")
	CheckDiskSpace = defineCheck("disk-space", PhasePeer|PhaseNode|PhaseDoctor, fmt.Sprintf(
		"The file systems are writable, and have free inodes and %d%% or %d GiB free. Doctor checks those of the daemons, containerd and /var/log. "+
			"Preflight fails on a read-only one, below %d MiB on a peer and below `evictionHard` on a node. It warns below %d GiB and %d GiB.",
		MinFreePercent, MinFreeBytes>>30, PeerRequiredBytes>>20, PeerRecommendedBytes>>30, NodeRecommendedBytes>>30))
	CheckDiskLatency    = defineCheck("disk-latency", PhaseDoctor, fmt.Sprintf("The median of up to 50 synchronous appends of 4 KiB is at most %v for controld and %v for noded, in the best of three measurements.", PeerMaxFsync, NodeMaxFsync))
	CheckLinks          = defineCheck("links", PhaseDoctor, "Every interface that has an address or is a member of a bond has a link. So does every enabled NIC that has had one since the boot.")
	CheckClocks         = defineCheck("clocks", PhaseDoctor, fmt.Sprintf("Each clock is within %v of the peers' median, or of all hosts' median with fewer than three peers.", MaxClockOffset))
	CheckPodNetwork     = defineCheck("pod-network", PhaseDoctor, "UDP packets of the full pod MTU travel between nodes, or ICMP reports a smaller MTU.")
	CheckClusterDNS     = defineCheck("cluster-dns", PhaseDoctor, "`kubernetes.default` resolves over UDP and TCP.")
	CheckUpstreamDNS    = defineCheck("upstream-dns", PhaseDoctor, "Each server that cluster DNS forwards to responds, even with a refusal, and does not forward back to it.")
	CheckService        = defineCheck("service", PhaseDoctor, "The pod network reaches the Service `kubernetes`.")
	CheckLoadBalancers  = defineCheck("load-balancers", PhaseDoctor, "No Service without a class has waited more than a minute for its address. Each address answers another node's ARP or NDP request, and accepts a connection on one of its first four TCP ports.")
	CheckImagePull      = defineCheck("image-pull", PhaseDoctor, "The node downloads and verifies a manifest and a blob from the [supply](../applications/supply.md) on each peer. containerd then pulls an image of the supply that it already has.")
	CheckVolumes        = defineCheck("volumes", PhaseDoctor, "Each storage pool provides a working 16 MiB volume, and no PVC is bound to a local volume of a deleted Node.")
	CheckWebhooks       = defineCheck("webhooks", PhaseDoctor, "Each admission webhook completes a TLS handshake, and none fails on a dry-run Pod and ConfigMap in `default`.")
	CheckAggregatedAPIs = defineCheck("aggregated-apis", PhaseDoctor, "Each aggregated API serves discovery through each peer.")
	CheckWorkloads      = defineCheck("workloads", PhaseDoctor, "No pod waits for an image that cannot be pulled. No container that has restarted twice or more was last OOM-killed, unless it has run for ten minutes since.")
	CheckVirtualIP      = defineCheck("virtual-ip", PhasePeer|PhaseDoctor, "Before init, no machine uses the virtual IP. Afterwards, each peer reaches the API there, and only the leader answers ARP or NDP.")

	CheckRelease         = defineCheck("release", PhasePeer|PhaseNode, "The OS release is [supported](../install/requirements.md). It only warns.")
	CheckClock           = defineCheck("clock", PhasePeer|PhaseNode, "A time service synchronizes the clock. It only warns.")
	CheckFsyncLatency    = defineCheck("fsync-latency", PhasePeer|PhaseNode, fmt.Sprintf("The 90th percentile of the appends of `disk-latency` is at most %v on a peer and %v on a node. It only warns.", PeerRecommendedFsync, NodeMaxFsync))
	CheckPort            = defineCheck("port", PhasePeer|PhaseNode, "No other program has one of the daemon's [ports](../networking/ports.md).")
	CheckNetworks        = defineCheck("networks", PhasePeer|PhaseNode|PhaseStatus, "No address of the host is inside the pod or Service CIDR. It only warns about other overlaps, and on a peer of an existing cluster.")
	CheckProxy           = defineCheck("proxy", PhasePeer|PhaseNode|PhaseStatus, "kubectl (on a peer) or containerd (on a node) reaches the cluster without a [proxy](../install/proxy.md). It only warns.")
	CheckLeftovers       = defineCheck("leftovers", PhasePeer|PhaseNode|PhaseStatus, "The host has no [leftovers](../install/preflight.md#leftovers-of-another-distribution) of another Kubernetes distribution or CNI. It only warns.")
	CheckName            = defineCheck("name", PhasePeer|PhaseNode, "The host's name is a DNS name. On a node, it only warns.")
	CheckAddress         = defineCheck("address", PhasePeer|PhaseNode, "The host has the configured address, or one can be chosen. It warns if a node knows no peer.")
	CheckMachineIdentity = defineCheck("machine-identity", PhasePeer|PhaseNode|PhaseStatus, "The host is not a [clone](../install/preflight.md#cloned-peers). It warns if the host has no machine ID, or has both the state and the address of another machine's node.")

	CheckEarlierState      = defineCheck("earlier-state", PhasePeer, "Before init, the host has no keys or kubeconfig of an earlier cluster.")
	CheckSettings          = defineCheck("settings", PhasePeer, "The flags of init are valid, and no CIDR contains the peer's address or the virtual IP.")
	CheckCertificates      = defineCheck("certificates", PhasePeer, "The cluster's CAs can be created from the flags of init.")
	CheckLoadBalancerRange = defineCheck("load-balancer", PhasePeer, "Each range is valid, is of an IP family in use, and lies outside the pod and Service CIDRs. It warns if one contains this host's address.")
	CheckCluster           = defineCheck("cluster", PhasePeer, "Before a join, the cluster accepts the token, name and address, and the clocks agree as for `clock-offset`.")

	CheckKernel          = defineCheck("kernel", PhaseNode, "bridge, veth, nf_tables, nf_conntrack and nf_nat can be loaded. It warns about optional modules, and if Linux is older than 5.8.")
	CheckCgroups         = defineCheck("cgroups", PhaseNode, "The cpu and memory controllers exist. It warns without pids or cpuset.")
	CheckNoexec          = defineCheck("noexec", PhaseNode|PhaseStatus, "The file system of the pods' volumes is not mounted noexec. It only warns.")
	CheckResolver        = defineCheck("resolver", PhaseNode, "systemd-resolved runs if /etc/resolv.conf names its stub. It only warns.")
	CheckMultipath       = defineCheck("multipath", PhaseNode, "multipathd is stopped or has a blacklist. It only warns.")
	CheckPrograms        = defineCheck("programs", PhaseNode, "ctr, runc, iptables, modprobe and mount are installed. It only warns.")
	CheckCNIPlugins      = defineCheck("cni-plugins", PhaseNode, "The plugins of the built-in pod network are installed. It only warns.")
	CheckContainerd      = defineCheck("containerd", PhaseNode, "containerd answers, and its settings let pods start. It warns if its cgroup driver is cgroupfs and noded's is systemd.")
	CheckOCIRuntime      = defineCheck("oci-runtime", PhaseNode|PhaseStatus, "containerd starts pods with the program that `ociRuntime` selects. It only warns.")
	CheckSandboxImage    = defineCheck("sandbox-image", PhaseNode, "containerd has its sandbox image. It only warns while an archive or the supply may still provide it.")
	CheckRegistryMirrors = defineCheck("registry-mirrors", PhaseNode|PhaseStatus, "`config_path` has /etc/containerd/certs.d and, on containerd 2, no other directory. It only warns.")
	CheckAppArmor        = defineCheck("apparmor", PhaseNode, "containerd's profile accepts signals from runc or crun, if that program has a profile (Ubuntu 24.04).")
	CheckConfiguration   = defineCheck("configuration", PhasePeer|PhaseNode, "The configuration files are valid and fit the host. A peer reports only a failure.")
	CheckPeer            = defineCheck("peer", PhaseNode, "A peer answers.")
	CheckClockOffset     = defineCheck("clock-offset", PhaseNode, fmt.Sprintf("The clock is within %v of the peer's.", MaxJoinClockOffset))
	CheckReachability    = defineCheck("reachability", PhaseNode|PhaseStatus, "A peer can connect to the running noded. It warns if the current peer cannot.")
	CheckPressure        = defineCheck("pressure", PhaseNode, "After a join, the node has enough disk space, memory and process IDs.")

	CheckPackages     = defineCheck("packages", PhaseUpgrade, "apt can download the packages on every host, and has room to install them. It warns if a rollback would be incomplete.")
	CheckVersions     = defineCheck("versions", PhaseUpgrade, "No host has a newer package than the target, or too old a Kubernetes version.")
	CheckRemovedAPIs  = defineCheck("removed-apis", PhaseUpgrade, "No client, stored object, application, Helm release or setting needs something that the target removes.")
	CheckSiteSettings = defineCheck("site-settings", PhaseUpgrade, "The peers do not differ on a setting that has one value for the site. `--system` skips this check.")
	CheckDrain        = defineCheck("drain", PhaseUpgrade, "No drain would lose a pod without a controller. It warns about exhausted disruption budgets and pods that fit nowhere else.")
	CheckPlan         = defineCheck("plan", PhaseUpgrade, "The plan fits in the store, and the checks finish.")
)
