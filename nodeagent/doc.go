// Package nodeagent runs the pods of one node.
//
// It watches the pods bound to its node, brings containerd (through CRI v1) to
// what they ask for, and reports what is there: pod status, node status and
// the node's Lease. The life of a pod is a state machine in package pods: a
// pure function looks at what is wanted and what CRI reports and names one
// transition, a worker per pod carries it out. Nothing a worker must know to
// go on is kept outside CRI labels, the API and /var/lib/noded, so an Agent
// that ends (Run returns, the process is killed) leaves containers running and
// the next one takes them over, same processes, same restart counts.
//
// # The path of a pod
//
//  1. A source delivers the pod: source_api.go, source_static.go or source_offline.go.
//  2. pod_sources.go merges the sources. Its dispatchLocked calls the next two steps.
//  3. admitter.go admits or rejects the pod, and allocates its resources.
//  4. pod_workers.go starts the pod's worker.
//  5. worker.go observes the runtime and asks pods.Step for the next transition.
//  6. act.go prepares volumes, creates the sandbox and pulls images; start.go starts each container.
//  7. status_reporter.go publishes the pod's status.
//
// wiring.go connects the components, and worker_deps.go lists what a worker may use. Eviction, graceful shutdown,
// fencing, mirror pods, checkpoints and volume statistics are packages under internal.
//
// # Lock order
//
// Locks are acquired in this order: podSources.mu, admitter.mu, podWorkers.mu, worker.mu, the lock of
// mirrorpods.Manager (which recording an event for a static pod takes), and the lock of status.Manager.
//
// # Packages
//
// The packages below it, one noun each. It wires the first ones; cmd/noded/daemon those beside them:
//
//	cri          the runtime client, and pod spec to CRI configuration
//	pods         the state machine of a pod: observed state to one transition
//	static       pods in files of the node, and their mirrors
//	recall       what is kept of a pod for a start without the API
//	unmet        what a pod asks for and does not get here
//	status       observed state to v1.PodStatus
//	probes       liveness, readiness and startup probes
//	parts        what each thing is that containers get from their node
//	volumes      a pod's volumes; each kind is a package below it
//	bandwidth    limits of what a pod receives and sends
//	cdi          devices by their CDI names, also for a runtime that knows none
//	podfiles     files and directories that containers see: modes, groups, no way out of a volume
//	tokens       ServiceAccount tokens that are bound to pods
//	blockdevice  file systems of devices: made where there is nothing, checked, mounted
//	usage        how much lies in directories, how full file systems are
//	stats        what node, pods and containers use, measured when somebody asks
//	eviction     which pods end since they take more than they may, or than there is
//	mounts       what is mounted where, and removal that stops at mounts
//	userns       the IDs of pods that have a user namespace
//	env          the environment of a container
//	images       archives imported from a directory, presence, pulls, mounts, garbage
//	providers    programs of the host that have the logins of registries
//	cgroups      driver detection and the cgroup of a pod
//	node         Node object, conditions, Lease
//
//	bootstrap    joining, certificates, leaving
//	config       noded.yaml
//	peers        the connection to whichever API peer lives
//	network      the pod network
//	clusterdns   the cluster's names
//	standby      answers DNS queries and holds the nftables tables while noded is stopped
//	clustertime  the time by the clock of the API's peers
//	shutdown     holds up the host's shutdown until pods have ended
//	server       the HTTPS API on 10250
//	plugins      programs that add to what the node can do, taken in by their sockets
//	csi          CSI drivers of the node, and what the cluster is told of them
//	dra          drivers of resource claims, and the devices that they prepare for pods
//	placement    which CPUs, memory and devices containers get for themselves: a pure plan
//	deviceplugins  device plugins of the node, and their devices
//	hardware     the part that grants what placement plans, and keeps it
//	podresources  tells programs on the host what each container was granted
//	crilog       container logs as the runtime writes them, for the server
//	discard      drops what a fenced node has not yet written to network storage
//	feature      what a feature provides to noded, and what all features share
package nodeagent
