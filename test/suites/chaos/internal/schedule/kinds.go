package schedule

import (
	"fmt"
	"time"
)

// Target says which hosts an action may choose.
type Target int

// The targets of actions.
const (
	NoHost      Target = iota // the action concerns the whole cluster
	AnyHost                   // a peer or a worker
	Peer                      // a host that runs controld
	FirstWorker               // the first host that is no peer, which has a BMC
)

// Kind describes an action for the generator and the rules. Package action implements each kind.
type Kind struct {
	Name                     string
	Target                   Target
	Arguments                []string      // a step has one of these; none if the list is empty
	Weight                   int           // relative frequency; 0 for the deletions, which Generate adds at regular times
	MinDuration, MaxDuration time.Duration // range of a generated step's duration
	IsFault                  bool          // false for what an operator does on purpose
	Disruptive               bool          // an operator action that restarts or removes daemons, or changes their certificates
	StopsHost                bool          // an operator action that switches its host off or disconnects it
	StopsSite                bool          // an operator action that switches every host off
	ExpiresLease             bool          // the host cannot renew its fencing lease, so it may be fenced
	PrerequisiteKind         string        // a kind of which a step must come earlier
	NeedsWorker              bool          // the action uses the first host that is no peer

	RefusedWithCeph bool // the product refuses the action on a host of Ceph
	// LockedResources returns the resources that a step needs for itself. A resource is a path, and includes those below it.
	LockedResources func(Topology, Step) []string
}

const second = time.Second

// The arguments of delete-namespace and delete-pvc.
const (
	Alone           = "alone"   // the step only deletes and brings back, although a backup step may overlap it
	DuringBackup    = "backup"  // the step starts a backup, and deletes while that runs
	UndoneByRestore = "restore" // a restore of the whole cluster brings the namespace back
)

var (
	daemons    = []string{"controld", "noded", "containerd"}
	partitions = []string{"cable", "both", "inbound", "outbound"}
)

// Kinds lists every action. Accidents last up to 100 s, so that some outlast the 40 s after which a node counts as lost,
// and the minute after which `controld status` must report an outage. A change of this list changes the schedule of every seed.
var Kinds = []Kind{
	{Name: "power-cut", ExpiresLease: true, Target: AnyHost, Weight: 6, MinDuration: 5 * second, MaxDuration: 100 * second, IsFault: true, LockedResources: hostLock("")},
	{Name: "blackout", ExpiresLease: true, Weight: 1, MinDuration: 10 * second, MaxDuration: 30 * second, IsFault: true, LockedResources: fixedLocks("host")},
	{Name: "partition", ExpiresLease: true, Target: AnyHost, Arguments: partitions, Weight: 8,
		MinDuration: 5 * second, MaxDuration: 100 * second, IsFault: true, LockedResources: hostLock("/network")},
	{Name: "kill", Target: AnyHost, Arguments: daemons, Weight: 8, MinDuration: 2 * second, MaxDuration: 5 * second, IsFault: true, LockedResources: daemonLock},
	{Name: "pause", Target: AnyHost, Arguments: daemons, Weight: 6, MinDuration: 5 * second, MaxDuration: 100 * second, IsFault: true, LockedResources: daemonLock},
	{Name: "full-disk", Target: Peer, Weight: 2, MinDuration: 20 * second, MaxDuration: 60 * second, IsFault: true, LockedResources: hostLock("/controld")},
	{Name: "lose-second-link", Target: AnyHost, Weight: 3, MinDuration: 10 * second, MaxDuration: 100 * second, IsFault: true, LockedResources: hostLock("/second-link")},
	{Name: "freeze", ExpiresLease: true, Target: AnyHost, Weight: 4, MinDuration: 3 * second, MaxDuration: 60 * second, IsFault: true, LockedResources: hostLock("")},
	{Name: "restart-fencing", Target: AnyHost, Arguments: []string{"kill", "restart"}, Weight: 4, MinDuration: 5 * second, MaxDuration: 10 * second, IsFault: true,
		LockedResources: hostLock("/noded-fencing")},
	{Name: "stop-control-plane", Weight: 2, MinDuration: 15 * second, MaxDuration: 60 * second, IsFault: true, LockedResources: combineLocks(controlPlaneLock, fixedLocks("store"))},
	{Name: "starve-peers", Weight: 4, MinDuration: 30 * second, MaxDuration: 100 * second, IsFault: true, LockedResources: combineLocks(controlPlaneLock, fixedLocks("store"))},
	{Name: "slow-disk", Target: Peer, Weight: 4, MinDuration: 20 * second, MaxDuration: 80 * second, IsFault: true, LockedResources: hostLock("/controld")},
	// The lock keeps the webhook out of snapshots.
	{Name: "hang-webhook", Arguments: []string{"Ignore", "Fail"}, Weight: 4, MinDuration: 30 * second, MaxDuration: 70 * second, IsFault: true, LockedResources: fixedLocks("store")},

	{Name: "rollout", Arguments: []string{"web", "ledger"}, Weight: 5, MinDuration: 10 * second, MaxDuration: 20 * second, LockedResources: workloadLock},
	{Name: "scale", Arguments: []string{"web", "ledger"}, Weight: 3, MinDuration: 10 * second, MaxDuration: 40 * second, LockedResources: workloadLock},
	{Name: "force-delete", Target: AnyHost, Weight: 4, MinDuration: 2 * second, MaxDuration: 5 * second, LockedResources: fixedLocks()},
	{Name: "drain", Target: AnyHost, Weight: 3, MinDuration: 20 * second, MaxDuration: 40 * second, LockedResources: fixedLocks("cordon")},
	{Name: "preempt", Weight: 2, MinDuration: 15 * second, MaxDuration: 30 * second, LockedResources: fixedLocks("workload/urgent")},
	{Name: "grow-volume", Target: AnyHost, Weight: 2, MinDuration: 2 * second, MaxDuration: 5 * second, LockedResources: fixedLocks("volumes")},
	{Name: "edit-service", Arguments: []string{"local", "affinity", "port"}, Weight: 3, MinDuration: 10 * second, MaxDuration: 40 * second, LockedResources: fixedLocks("service")},
	{Name: "edit-manifest", Target: Peer, Weight: 2, MinDuration: 2 * second, MaxDuration: 5 * second, LockedResources: hostLock("/manifests")},
	{Name: "install-application", Target: Peer, Arguments: []string{"1", "2"}, Weight: 2, MinDuration: 10 * second, MaxDuration: 20 * second,
		LockedResources: combineLocks(hostLock("/manifests"), fixedLocks("packages"))},
	{Name: "snapshot", Target: Peer, Weight: 4, MinDuration: 2 * second, MaxDuration: 5 * second, LockedResources: combineLocks(hostLock("/controld"), fixedLocks("store", "archive"))},
	{Name: "restore", Disruptive: true, Weight: 5, MinDuration: 20 * second, MaxDuration: 30 * second, PrerequisiteKind: "snapshot", LockedResources: restoreLock},
	{Name: "backup", Target: Peer, Weight: 6, MinDuration: 15 * second, MaxDuration: 25 * second, LockedResources: fixedLocks("store")},
	{Name: "restore-volume", Target: AnyHost, Weight: 6, MinDuration: 15 * second, MaxDuration: 25 * second, PrerequisiteKind: "backup", LockedResources: fixedLocks("store")},
	{Name: "delete-namespace", Target: Peer, Arguments: []string{Alone, DuringBackup, UndoneByRestore}, MinDuration: 20 * second, MaxDuration: 50 * second,
		LockedResources: combineLocks(deletionLock, memberLock)},
	{Name: "delete-pvc", Target: Peer, Arguments: []string{Alone, DuringBackup}, MinDuration: 20 * second, MaxDuration: 50 * second, LockedResources: deletionLock},
	{Name: "rotate-certificates", Disruptive: true, Target: Peer, Weight: 1, MinDuration: 5 * second, MaxDuration: 10 * second, LockedResources: combineLocks(hostLock("/controld"), fixedLocks("store"))},
	{Name: "rejoin-member", Disruptive: true, Target: Peer, Weight: 1, MinDuration: 20 * second, MaxDuration: 30 * second,
		LockedResources: combineLocks(controlPlaneLock, hostLock(""), memberLock, fixedLocks("store"))},
	{Name: "replace-member", Disruptive: true, Target: Peer, Weight: 1, MinDuration: 30 * second, MaxDuration: 40 * second, NeedsWorker: true,
		LockedResources: combineLocks(controlPlaneLock, hostLock(""), memberLock, firstWorkerLock, fixedLocks("store"))},
	{Name: "rejoin-node", ExpiresLease: true, Disruptive: true, Target: AnyHost, Weight: 2, MinDuration: 30 * second, MaxDuration: 40 * second, LockedResources: combineLocks(hostLock(""), fixedLocks("cordon", "store", "archive"))},
	{Name: "upgrade", Disruptive: true, Weight: 1, MinDuration: 120 * second, MaxDuration: 150 * second, LockedResources: fixedLocks("store", "packages")},
	{Name: "disable-fencing", Weight: 2, MinDuration: 5 * second, MaxDuration: 40 * second, LockedResources: fixedLocks("store")},
	// A failover chooses its host when it runs, and records its partition as a step of its own.
	{Name: "failover", Arguments: partitions, Weight: 2, MinDuration: 15 * second, MaxDuration: 20 * second, LockedResources: fixedLocks("host", "cordon", "store")},
	{Name: "power-off", Disruptive: true, StopsHost: true, ExpiresLease: true, Target: FirstWorker, NeedsWorker: true, Arguments: []string{"graceful", "hard"}, Weight: 2,
		MinDuration: 20 * second, MaxDuration: 50 * second, LockedResources: combineLocks(hostLock(""), fixedLocks("store"))},
	{Name: "power-cycle", Disruptive: true, StopsHost: true, ExpiresLease: true, Target: FirstWorker, NeedsWorker: true, Arguments: []string{"graceful", "hard"}, Weight: 1,
		MinDuration: 20 * second, MaxDuration: 30 * second, LockedResources: combineLocks(hostLock(""), fixedLocks("store"))},
	{Name: "poweroff", Disruptive: true, StopsSite: true, Target: Peer, Weight: 1, MinDuration: 20 * second, MaxDuration: 40 * second,
		LockedResources: fixedLocks("host", "cordon", "store")},
	{Name: "readdress", RefusedWithCeph: true, Disruptive: true, StopsHost: true, ExpiresLease: true, Target: Peer, Arguments: []string{"planned", "unplanned"}, Weight: 2,
		MinDuration: 20 * second, MaxDuration: 40 * second, LockedResources: combineLocks(controlPlaneLock, hostLock(""), fixedLocks("store"))},
	{Name: "cancel-readdress", RefusedWithCeph: true, Disruptive: true, StopsHost: true, ExpiresLease: true, Target: Peer, Weight: 3,
		MinDuration: 15 * second, MaxDuration: 30 * second, LockedResources: combineLocks(controlPlaneLock, hostLock(""), fixedLocks("store"))},
	{Name: "whatif", Arguments: []string{"failure", "drain"}, Weight: 3, MinDuration: 2 * second, MaxDuration: 5 * second, LockedResources: fixedLocks()},
}

// KindByName returns the kind with the given name.
func KindByName(name string) (Kind, bool) {
	for _, kind := range Kinds {
		if kind.Name == name {
			return kind, true
		}
	}
	return Kind{}, false
}

type lockedResourcesFunc = func(Topology, Step) []string

func fixedLocks(resources ...string) lockedResourcesFunc {
	return func(Topology, Step) []string { return resources }
}

func hostResource(host int, part string) string { return fmt.Sprintf("host/%d%s", host, part) }

// hostLock locks a part of the step's host, or the whole host if part is empty.
func hostLock(part string) lockedResourcesFunc {
	return func(_ Topology, s Step) []string { return []string{hostResource(s.Host, part)} }
}

func daemonLock(_ Topology, s Step) []string { return []string{hostResource(s.Host, "/"+s.Argument)} }

func firstWorkerLock(t Topology, _ Step) []string { return []string{hostResource(t.Peers+1, "")} }

func workloadLock(_ Topology, s Step) []string { return []string{"workload/" + s.Argument} }

// controlPlaneLock keeps every peer running and connected. A restore without that may leave two clusters, between
// which an operator has to choose.
func controlPlaneLock(t Topology, _ Step) []string {
	var resources []string
	for peer := 1; peer <= t.Peers; peer++ {
		resources = append(resources, hostResource(peer, "/controld"), hostResource(peer, "/network"))
	}
	return resources
}

var restoreLock = combineLocks(controlPlaneLock, fixedLocks("store", "archive"))

// deletionLock has the lock "archive". That keeps a deletion out of snapshots, whose restore would repeat it, and keeps
// every node in the cluster, because the trash of a removed node cannot be found.
func deletionLock(t Topology, s Step) []string {
	switch s.Argument {
	case DuringBackup:
		return []string{"archive", "store"}
	case UndoneByRestore:
		return restoreLock(t, s)
	}
	return []string{"archive"}
}

// memberLock keeps the step's host a member, but allows accidents on it.
func memberLock(_ Topology, s Step) []string { return []string{fmt.Sprintf("member/%d", s.Host)} }

func combineLocks(funcs ...lockedResourcesFunc) lockedResourcesFunc {
	return func(t Topology, s Step) []string {
		var resources []string
		for _, f := range funcs {
			resources = append(resources, f(t, s)...)
		}
		return resources
	}
}
