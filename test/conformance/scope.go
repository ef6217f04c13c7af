package main

import (
	"iter"
	"regexp"
	"strings"
)

// outOfScope matches the tests that no Tripod cluster can run: those for Windows nodes and cloud disks.
var outOfScope = regexp.MustCompile(`^\[sig-windows\]|\[Driver: (azure-disk|azure-file|cinder|pd\.csi\.storage\.gke\.io|vsphere)\]`)

// inScope reports whether a test needs neither a cloud nor Windows.
func inScope(name string) bool {
	return (strings.HasPrefix(name, "[sig-") || strings.HasPrefix(name, ofDriver) || strings.HasPrefix(name, nodeTestPrefix)) && !outOfScope.MatchString(name)
}

// exclusions lists why tests in scope are not run. The first match applies, and a test without a match runs. Remove the
// entry for a missing feature when Tripod gains it.
var exclusions = []struct {
	why   string
	names *regexp.Regexp
}{
	{"the feature is off by default in Kubernetes", regexp.MustCompile(`\[Feature:OffByDefault\]|\[Alpha\]|\[Feature:(NodeLogQuery|StorageVersionAPI)\]|\[DRA\].* with v1beta[12] API`)},
	{"the test stops, starts or configures the kubelet process, or needs exclusive use of its host", regexp.MustCompile(`^e2e_node/(standalone|split_disk)_test|^e2e_node/.*(\[Serial\]|without PodReadyToStartContainersCondition)`)},
	{"the test needs kubelet's unauthenticated port, which noded does not serve", regexp.MustCompile(`^e2e_node/summary_test`)},
	{"the test needs an image with the same digest as in upstream's registry", regexp.MustCompile(`^e2e_node/image_id_test`)},
	{"the test needs Windows nodes", regexp.MustCompile(`\[Feature:Windows`)},
	{"the test needs a cloud provider or SSH access to cloud nodes", regexp.MustCompile(`\[Provider:|\[Feature:KubeletCredentialProviders\]`)},
	{"the test needs Internet access", regexp.MustCompile(`\[Feature:Networking-(IPv4|IPv6|DNS)\]`)},
	{"the test needs third-party CockroachDB images", regexp.MustCompile(`working CockroachDB cluster`)},
	{"the test needs hardware, a kernel feature or additional software that the test hosts lack", regexp.MustCompile(`\[Feature:(GPUDevicePlugin|SELinux\w*|KubeDNSAutoscaler|KubeProxyNFAcct|KubeletInUserNamespace|Kind|Flexvolumes)\]`)},
	{"the test reconfigures CoreDNS pods, which Tripod does not run", regexp.MustCompile(`DNS configMap nameserver`)},
	{"the test is a long-running performance or load test", regexp.MustCompile(`\[Feature:(\w+ResourceUsageTracking|PodGarbageCollector|PerformanceDNS|Networking-Performance)\]`)},
	{"upstream marks the test as flaky", regexp.MustCompile(`\[Flaky\]`)},
	{"the test disrupts nodes", regexp.MustCompile(`\[Disruptive\]`)},
	{"the test hosts' kernel has neither an NFS server nor iSCSI", regexp.MustCompile(`\[Driver: (nfs3?|iscsi)\]|\[NFS\]|PersistentVolumes NFS|DynamicProvisioner External`)},
	{"the test hosts' kernel has no SCTP", regexp.MustCompile(`\[Feature:SCTPConnectivity\]`)},
	{needsSidecarsReason, regexp.MustCompile(`\[Driver: csi[-.]|\[sig-storage\] CSI Mock|\[Feature:Volume(Group)?SnapshotDataSource\]|any volume data source|MutableCSINode|\[sig-storage\] Volume metrics`)},
}

// needsSidecarsReason is the exclusion reason for tests that need SIG Storage's sidecar images. images/build does not build
// them; the tests run if their archives are present.
const (
	needsSidecarsReason = "the test needs third-party CSI sidecar images"
	sidecarImagePrefix  = "registry.k8s.io/sig-storage/csi-"
)

// exclusionReason returns why a test in scope is not run, or "" if it runs.
func exclusionReason(name string) string {
	for _, h := range exclusions {
		if h.names.MatchString(name) {
			return h.why
		}
	}
	return ""
}

// isConformance reports whether a test belongs to the conformance suite.
func isConformance(name string) bool { return strings.Contains(name, conformanceTag) }

// nonConformanceFilter returns a predicate for the tests outside the conformance suite that can run with the given
// images.
func nonConformanceFilter(images iter.Seq[string]) func(name string) bool {
	lifted := ""
	for i := range images {
		if strings.HasPrefix(i, sidecarImagePrefix) {
			lifted = needsSidecarsReason
		}
	}
	return func(name string) bool {
		why := exclusionReason(name)
		return inScope(name) && !isConformance(name) && (why == "" || why == lifted)
	}
}
