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
	{"it stops, starts or sets up a kubelet's own process, or wants its host alone for that", regexp.MustCompile(`^e2e_node/(standalone|split_disk)_test|^e2e_node/.*(\[Serial\]|without PodReadyToStartContainersCondition)`)},
	{"it wants kubelet's port without authentication, which Tripod's nodes do not have", regexp.MustCompile(`^e2e_node/summary_test`)},
	{"it wants an image by the digest that upstream's registry has", regexp.MustCompile(`^e2e_node/image_id_test`)},
	{"it is for Windows nodes", regexp.MustCompile(`\[Feature:Windows`)},
	{"it wants a cloud, or ssh to nodes that a cloud made", regexp.MustCompile(`\[Provider:|\[Feature:KubeletCredentialProviders\]`)},
	{"it wants the Internet", regexp.MustCompile(`\[Feature:Networking-(IPv4|IPv6|DNS)\]`)},
	{"it runs CockroachDB's images, which others publish", regexp.MustCompile(`working CockroachDB cluster`)},
	{"it wants hardware, a kernel or a program beside the cluster that the test hosts lack", regexp.MustCompile(`\[Feature:(GPUDevicePlugin|SELinux\w*|KubeDNSAutoscaler|KubeProxyNFAcct|KubeletInUserNamespace|Kind|Flexvolumes)\]`)},
	{"it rewrites the configuration of CoreDNS' pods, of which Tripod has none", regexp.MustCompile(`DNS configMap nameserver`)},
	{"it measures or loads a cluster for long", regexp.MustCompile(`\[Feature:(\w+ResourceUsageTracking|PodGarbageCollector|PerformanceDNS|Networking-Performance)\]`)},
	{"upstream does not rely on it", regexp.MustCompile(`\[Flaky\]`)},
	{"it breaks nodes", regexp.MustCompile(`\[Disruptive\]`)},
	{"the test hosts' kernel has neither an NFS server nor iSCSI", regexp.MustCompile(`\[Driver: (nfs3?|iscsi)\]|\[NFS\]|PersistentVolumes NFS|DynamicProvisioner External`)},
	{"the test hosts' kernel has no SCTP", regexp.MustCompile(`\[Feature:SCTPConnectivity\]`)},
	{wantsSidecars, regexp.MustCompile(`\[Driver: csi[-.]|\[sig-storage\] CSI Mock|\[Feature:Volume(Group)?SnapshotDataSource\]|any volume data source|MutableCSINode|\[sig-storage\] Volume metrics`)},
}

// wantsSidecars is the exclusion reason for tests that need SIG Storage's sidecar images. images/build does not build
// them; the tests run if their archives are present.
const (
	wantsSidecars = "it wants images of CSI drivers' sidecars, which others publish"
	sidecars      = "registry.k8s.io/sig-storage/csi-"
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
		if strings.HasPrefix(i, sidecars) {
			lifted = wantsSidecars
		}
	}
	return func(name string) bool {
		why := exclusionReason(name)
		return inScope(name) && !isConformance(name) && (why == "" || why == lifted)
	}
}
