package hollow

import (
	"slices"
	"time"
)

const (
	nodesPath    = "/api/v1/nodes"
	podsPath     = "/api/v1/pods"
	slicesPath   = "/apis/discovery.k8s.io/v1/endpointslices"
	leasesPath   = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
	csiNodesPath = "/apis/storage.k8s.io/v1/csinodes"
	policiesPath = "/tripod/v1/policies"
	upkeepPath   = "/tripod/v1/upkeep"
	rootCA       = "kube-root-ca.crt"

	// nodePlaceholder stands for the node's name in paths and selectors.
	nodePlaceholder    = "NODE"
	resourceSlicesRead = "/apis/resource.k8s.io/v1/resourceslices?fieldSelector=spec.nodeName=" + nodePlaceholder

	// rootCAMaxAgeIntervals is how long the node feed confirms a cached CA ConfigMap, in scaled intervals.
	rootCAMaxAgeIntervals = 60
	nodeStatusInterval    = 5 * time.Minute
	// tokenInterval is 80% of the lifetime of a pod's token.
	tokenInterval = 48 * time.Minute
	// volumeRefreshInterval is the mean time between noded's refreshes of a pod's projected volume.
	volumeRefreshInterval = 39 * time.Second
	// statusPatchesPerPod counts the states of a starting pod: accepted, sandbox created, running and ready.
	statusPatchesPerPod = 4
)

// containerEvents are the reasons of the Events for a container that starts.
var containerEvents = []string{"Pulled", "Created", "Started"}

// Behavior describes the requests in which node agents differ.
type Behavior struct {
	userAgent     string
	leaseInterval time.Duration
	pingAfter     time.Duration
	watches       []watchSpec
	startupReads  []string
	// tripodStreams enables the network policy stream and the long poll for package upgrades.
	tripodStreams bool
	nodeFeed      bool
	// clearsLeaseFields removes the managed fields of the node's Lease.
	clearsLeaseFields bool
	// rootCACacheTime is how long a namespace's CA ConfigMap is cached. If it is zero, the ConfigMap is watched instead.
	rootCACacheTime     time.Duration
	readsPodBeforePatch bool
	// combinesStatuses reports a pod start in two status updates, as noded does in a cluster with network policies: the
	// first has the pod's IP, and the second its readiness.
	combinesStatuses bool
	// readsNodeAfterFailure avoids the status update after a failed Lease renewal if the Node is still ready.
	readsNodeAfterFailure bool
}

type watchSpec struct {
	path, selectors string
	// clusterWide marks a watch whose initial list grows with the cluster.
	clusterWide bool
	// custom marks a custom resource, which has no protobuf encoding.
	custom bool
}

// scaledInterval lengthens an interval in a large cluster, as noded does.
func scaledInterval(shortest time.Duration, nodes int64) time.Duration {
	return max(shortest, min(time.Duration(nodes)*60*time.Millisecond, 5*time.Minute))
}

var (
	ownNodeWatch  = watchSpec{path: nodesPath, selectors: "fieldSelector=metadata.name=" + nodePlaceholder}
	commonWatches = []watchSpec{
		ownNodeWatch,
		{path: podsPath, selectors: "fieldSelector=spec.nodeName=" + nodePlaceholder},
		{path: "/apis/storage.k8s.io/v1/csidrivers"},
		{path: "/apis/networking.k8s.io/v1/servicecidrs"},
	}
	nodedWatches = slices.Concat(commonWatches, []watchSpec{
		{path: "/api/v1/services", clusterWide: true},
		{path: slicesPath, clusterWide: true},
		{path: "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", selectors: "labelSelector=kubernetes.io/service-name=kubernetes"},
		{path: "/apis/network.tripod.dev/v1/bgppeers", custom: true},
	})
)

// Noded is the noded of this source tree with default settings. TestHollowNodes_MatchNoded in test/suites/e2e compares the two.
var Noded = Behavior{
	combinesStatuses:  true,
	clearsLeaseFields: true,
	userAgent:         "noded/hollow", leaseInterval: 20 * time.Second, pingAfter: 2 * time.Second,
	watches:       nodedWatches,
	startupReads:  []string{"/tripod/v1/security", resourceSlicesRead},
	tripodStreams: true, nodeFeed: true, readsNodeAfterFailure: true, rootCACacheTime: 10 * time.Second,
}

// Kubelet is upstream's kubelet and kube-proxy, without a network plugin. The nodes need the role system:node-proxier.
var Kubelet = Behavior{
	userAgent: "kubelet/hollow", leaseInterval: 10 * time.Second, pingAfter: 30 * time.Second,
	watches: slices.Concat(commonWatches, []watchSpec{
		{path: "/apis/node.k8s.io/v1/runtimeclasses"},
		{path: "/api/v1/services", selectors: "fieldSelector=spec.clusterIP!=None", clusterWide: true},
		// The following watches are those of kube-proxy.
		ownNodeWatch,
		{path: "/api/v1/services", selectors: "fieldSelector=spec.clusterIP!=None&labelSelector=!service.kubernetes.io/service-proxy-name", clusterWide: true},
		{path: slicesPath, selectors: "labelSelector=!service.kubernetes.io/headless", clusterWide: true},
	}),
	readsPodBeforePatch: true,
}
