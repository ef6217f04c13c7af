package main

import (
	"regexp"
	"strings"
)

// outOfScope matches the tests that no Tripod cluster can run: those for Windows nodes and cloud disks.
var outOfScope = regexp.MustCompile(`^\[sig-windows\]|\[Driver: (azure-disk|azure-file|cinder|pd\.csi\.storage\.gke\.io|vsphere)\]`)

// inScope reports whether a test needs neither a cloud nor Windows.
func inScope(name string) bool {
	return (strings.HasPrefix(name, "[sig-") || strings.HasPrefix(name, ofDriver) || strings.HasPrefix(name, nodeTestPrefix)) && !outOfScope.MatchString(name)
}

// exclusions lists why tests in scope are not run. The results table names the first match. Remove the entry for a
// missing feature when Tripod gains it.
var exclusions = []struct {
	why   string
	names *regexp.Regexp
	// lifted reports whether a run has the missing prerequisite. It is nil if no run can have it.
	lifted func(e environment, test string) bool
}{
	{"the feature is off by default in Kubernetes", regexp.MustCompile(`\[Feature:OffByDefault\]|\[Alpha\]|\[Feature:StorageVersionAPI\]|\[DRA\].* with v1beta[12] API`), environment.hasGatesOf},
	{"the test looks for the word kubelet in noded's log", regexp.MustCompile(`\[Feature:NodeLogQuery\] should return the kubelet logs( for the current boot)?$`), nil},
	{"the test needs enableSystemLogQuery", regexp.MustCompile(`\[Feature:NodeLogQuery\]`), func(e environment, _ string) bool { return e.logQuery }},
	{"the test configures the kubelet process, or needs exclusive use of its host", regexp.MustCompile(`^e2e_node/(standalone|split_disk)_test|^e2e_node/.*(\[Serial\]|\[Disruptive\]|without PodReadyToStartContainersCondition)`), nil},
	{"the test needs kubelet's unauthenticated port, which noded does not serve", regexp.MustCompile(`^e2e_node/summary_test`), nil},
	{"the test needs an image with the same digest as in upstream's registry", regexp.MustCompile(`^e2e_node/image_id_test`), nil},
	{"the test needs Windows nodes", regexp.MustCompile(`\[Feature:Windows`), nil},
	{"the test needs a cloud provider", regexp.MustCompile(`\[Provider:(gce|aws|azure|openstack|vsphere|,)+\]|\[Feature:KubeletCredentialProviders\]|gce-localssd.*\[Disruptive\]`), nil},
	{"the test needs Internet access", regexp.MustCompile(`\[Feature:Networking-(IPv4|IPv6|DNS)\]`), nil},
	{"the test needs third-party CockroachDB images", regexp.MustCompile(`working CockroachDB cluster`), nil},
	{"the test needs FlexVolume, which Tripod does not support", regexp.MustCompile(`Flexvolumes`), nil},
	{"the test needs hardware, a kernel feature or additional software that the test hosts lack", regexp.MustCompile(`CSI Mock selinux|different SELinux context|\[Feature:(GPUDevicePlugin|KubeDNSAutoscaler|KubeProxyNFAcct|KubeletInUserNamespace|Kind|DownwardAPIHugePages)\]`), nil},
	{"the test reconfigures CoreDNS pods, which Tripod does not run", regexp.MustCompile(`DNS configMap nameserver`), nil},
	{"the test is a long-running performance or load test", regexp.MustCompile(`\[Feature:(\w+ResourceUsageTracking|PodGarbageCollector|PerformanceDNS|Networking-Performance)\]`), nil},
	{"upstream marks the test as flaky", regexp.MustCompile(`\[Flaky\]`), nil},
	{"the test hosts' kernel has neither an NFS server nor iSCSI", regexp.MustCompile(`\[Driver: (nfs3?|iscsi)\]|\[NFS\]|PersistentVolumes NFS|NFSPersistentVolumes|DynamicProvisioner External`), nil},
	{"the test hosts' kernel has no SCTP", regexp.MustCompile(`\[Feature:SCTPConnectivity\]`), nil},
	{"the test kills upstream's daemons by name, or looks for their iptables chains", regexp.MustCompile(`DaemonRestart|Services should work after restarting|should recreate its iptables rules`), nil},
	{"the test looks for subPath mounts in kubelet's private directory", regexp.MustCompile(`subPath should (remount stale|unmount if pod)`), nil},
	{"the test takes snapshots of local volumes that are in use, which the hosts' ext4 pools refuse", regexp.MustCompile(`\[Driver: disks\..*snapshottable-stress`), nil},
	{needsSidecarsReason, regexp.MustCompile(`\[Driver: csi[-.]|\[sig-storage\] CSI Mock|any volume data source|MutableCSINode|\[sig-storage\] Volume metrics`), func(e environment, _ string) bool { return e.sidecars }},
	{"the test needs the kernel's RBD client on two nodes, and only one emulated host has it", regexp.MustCompile(`\[Driver: replicated\.ceph.*(different|multiple) node`), nil},
	{"the test needs the kernel's RBD client, and so takes minutes on an emulated host", regexp.MustCompile(`\[Driver: replicated\.ceph`), func(e environment, _ string) bool { return e.ceph && e.guest }},
	{"the test needs the third-party snapshot-controller", regexp.MustCompile(`\[Feature:Volume(Group)?SnapshotDataSource\]`), func(e environment, _ string) bool { return e.snapshots }},
	{"the test needs Ceph", regexp.MustCompile(`\[Driver: shared\.ceph`), func(e environment, _ string) bool { return e.ceph }},
	{"the test needs a dual-stack cluster", regexp.MustCompile(`\[Feature:IPv6DualStack\]`), func(e environment, _ string) bool { return e.dualStack }},
	{"the test needs a CoreDNS binary", regexp.MustCompile(`DNS should support configurable pod resolv\.conf`), func(e environment, _ string) bool { return e.coreDNS }},
}

const needsSidecarsReason = "the test needs third-party CSI sidecar images"

// exclusionReason returns why a test in scope is not run in an environment, or "" if it runs.
func exclusionReason(name string, e environment) string {
	for _, x := range exclusions {
		if x.names.MatchString(name) && (x.lifted == nil || !x.lifted(e, name)) {
			return x.why
		}
	}
	return ""
}

// isConformance reports whether a test belongs to the conformance suite.
func isConformance(name string) bool { return strings.Contains(name, conformanceTag) }

// nonConformanceFilter returns a predicate for the tests outside the conformance suite that can run in an environment.
func nonConformanceFilter(e environment) func(name string) bool {
	return func(name string) bool { return inScope(name) && !isConformance(name) && exclusionReason(name, e) == "" }
}
