package scalereport

// Metric describes a measured quantity.
type Metric struct {
	Key, Title, Unit string
	// Part is the part of the benchmark that measures it.
	Part string
}

// The measured quantities. Memory and disk are those of the peer that uses the most.
var (
	FillTime      = Metric{"fillTime", "Time to grow from the previous size", "s", "fill"}
	LoadElections = Metric{"loadElections", "Elections during the measurements, except the failover", "", "fill"}
	DisruptedPods = Metric{"disruptedPods", "Watch events with a healthy pod that is marked as not ready", "", "fill"}
	Services      = Metric{"services", "Services", "", "fill"}
	Policies      = Metric{"policies", "NetworkPolicies", "", "fill"}
	PeakMemory    = Metric{"peakMemory", "Peak resident memory of a peer", "MiB", "fill"}

	EmptyMemory          = Metric{"emptyMemory", "Resident memory of an empty peer", "MiB", "fill"}
	EmptyAnonymousMemory = Metric{"emptyAnonymousMemory", "Anonymous memory of an empty peer", "MiB", "fill"}
	EmptyFileMemory      = Metric{"emptyFileMemory", "File-backed memory of an empty peer", "MiB", "fill"}
	EmptyLiveHeap        = Metric{"emptyLiveHeap", "Live heap of an empty peer", "MiB", "fill"}
	LivePerNode          = Metric{"livePerNode", "Live heap for each additional node", "KiB", "fill"}
	LivePerPod           = Metric{"livePerPod", "Live heap for each additional pod", "KiB", "fill"}

	IdleCPU         = Metric{"idleCPU", "Idle CPU, all peers together", "CPUs", "idle"}
	IdleCPUOfPeer   = Metric{"idleCPUOfPeer", "Idle CPU of the busiest peer", "CPUs", "idle"}
	IdleCPUOfNodes  = Metric{"idleCPUOfNodes", "Idle CPU of the hollow nodes", "CPUs", "idle"}
	IdleMachineLoad = Metric{"idleMachineLoad", "CPU use of the whole benchmark with idle nodes", "%", "idle"}
	IdleRequests    = Metric{"idleRequests", "Requests of idle nodes", "per second", "idle"}
	Memory          = Metric{"memory", "Resident memory of an idle peer", "MiB", "idle"}
	StoreSize       = Metric{"storeSize", "Size of the store", "MiB", "idle"}
	Disk            = Metric{"disk", "Disk space of a peer's store", "MiB", "idle"}

	AnonymousMemory = Metric{"anonymousMemory", "Anonymous memory of an idle peer", "MiB", "idle"}
	FileMemory      = Metric{"fileMemory", "File-backed memory of an idle peer", "MiB", "idle"}
	LiveHeap        = Metric{"liveHeap", "Live heap of an idle peer", "MiB", "idle"}
	LiveHeapByPods  = Metric{"liveHeapByPods", "Live heap divided by the number of pods", "KiB", "idle"}
	GCPercent       = Metric{"gcPercent", "GC percentage of an idle peer", "%", "idle"}
	IdleAllocation  = Metric{"idleAllocation", "Memory allocated while idle", "KiB per second", "idle"}
	IdleCollections = Metric{"idleCollections", "Garbage collections while idle", "", "idle"}

	Bind = Metric{"bind", "Time until a single new pod is bound, median", "ms", "bind"}

	PodCPU         = Metric{"podCPU", "CPU time to schedule and start a pod, all peers together", "ms", "pods"}
	RelativePodCPU = Metric{"relativePodCPU", "CPU per pod, relative to 100 nodes", "times", "pods"}
	PodMachineLoad = Metric{"podMachineLoad", "CPU use of the whole benchmark while pods start", "%", "pods"}
	FailedProbes   = Metric{"failedProbes", "Failed requests for /readyz and settings while pods start", "", "pods"}
	PodStartup     = Metric{"podStartup", "Pod startup, p99", "ms", "pods"}
	MutatingCall   = Metric{"mutatingCall", "Mutating API call, p99", "ms", "pods"}
	ReadCall       = Metric{"readCall", "Read of one object, p99", "ms", "pods"}

	LeaseRenewal      = Metric{"leaseRenewal", "Lease renewal, p99", "ms", "pods"}
	EventWrite        = Metric{"eventWrite", "Event of a node, p99", "ms", "pods"}
	OtherMutatingCall = Metric{"otherMutatingCall", "Mutating API call except Leases and Events, p99", "ms", "pods"}
	PodRequests       = Metric{"podRequests", "API requests to schedule and start a pod", "", "pods"}
	PodWrites         = Metric{"podWrites", "Store writes to schedule and start a pod", "", "pods"}
	PodAllocation     = Metric{"podAllocation", "Memory allocated to schedule and start a pod", "KiB", "pods"}
	PodCollections    = Metric{"podCollections", "Garbage collections while pods start", "", "pods"}

	NamespaceList = Metric{"namespaceList", "List of a namespace's pods, slowest of 20", "ms", "lists"}
	ClusterList   = Metric{"clusterList", "List of all pods, slowest of 3", "ms", "lists"}
	NodeSync      = Metric{"nodeSync", "Time until a restarted node has listed everything", "ms", "lists"}

	Scheduling      = Metric{"schedulingAt40", "Scheduling latency at 40 pod starts per second, p99", "ms", "scheduling"}
	SchedulingAlone = Metric{"schedulingAlone", "Scheduling latency at 100 pods per second without pod starts, p99", "ms", "scheduling"}

	SchedulingCollections      = Metric{"schedulingCollections", "Garbage collections at 40 pod starts per second", "", "scheduling"}
	SchedulingAssists          = Metric{"schedulingAssists", "Time in GC assists at 40 pod starts per second", "ms", "scheduling"}
	SchedulingAloneCollections = Metric{"schedulingAloneCollections", "Garbage collections at 100 pods per second", "", "scheduling"}
	SchedulingAloneAssists     = Metric{"schedulingAloneAssists", "Time in GC assists at 100 pods per second", "ms", "scheduling"}

	EndpointDelay = Metric{"endpointDelay", "Time until an endpoint change has reached every node, median", "ms", "endpoints"}
	EndpointCPU   = Metric{"endpointCPU", "CPU time for an endpoint change, all peers together", "ms", "endpoints"}

	Failover          = Metric{"failover", "Leader killed, until a new pod is bound", "s", "failover"}
	Reconnect         = Metric{"reconnect", "Leader killed, until all nodes have also reopened their watches", "s", "failover"}
	FailoverElections = Metric{"failoverElections", "Elections after the leader is killed (one is necessary)", "", "failover"}
	Relists           = Metric{"relists", "Watches of built-in resources that could not resume after that", "", "failover"}

	Restart     = Metric{"restart", "Peer restarted, until it is ready", "s", "restart"}
	RestartBind = Metric{"restartBind", "Peer restarted, until a new pod is bound", "s", "restart"}
	// RestartMemory covers only the restarted process. PeakMemory also covers the loading of the cluster.
	RestartMemory = Metric{"restartMemory", "Peak resident memory of the restarted peer until then", "MiB", "restart"}
)

// FillElections returns the metric for the way in which the run was filled. The two ways are different loads.
func (r *Run) FillElections() Metric {
	if r.BulkLoad {
		return Metric{"bulkLoadElections", "Elections while pods are loaded directly into the store", "", "fill"}
	}
	return Metric{"fillElections", "Elections while the cluster fills through the API", "", "fill"}
}
