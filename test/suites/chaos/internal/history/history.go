// Package history holds what a chaos run did and observed, as plain data. Actions, workloads and observers write it,
// and the checkers read nothing else. All times come from one clock, which the hosts of a fleet share.
package history

import (
	"slices"
	"sync"
	"time"
)

// Interval is the time from the start of an operation to its result. The operation took effect somewhere within it.
type Interval struct {
	Began, Ended time.Time
}

// Since returns the interval from began to now.
func Since(began time.Time) Interval { return Interval{began, time.Now()} }

// Overlaps reports whether i shares a moment with the time from began to ended. A zero Ended means still running.
func (i Interval) Overlaps(began, ended time.Time) bool {
	return !i.Began.After(ended) && (i.Ended.IsZero() || !i.Ended.Before(began))
}

// History is the record of a run. Lists of observations are in the order in which they ended.
type History struct {
	VolumesOnCeph bool // the ledger's volumes are on Ceph, not local

	Steps     []Step
	Restores  []Restore
	Deletions []Deletion
	Fencings  []Fencing

	SingletonSpans []SingletonSpan
	VolumeRestores []VolumeRestore
	Undeletions    []Undeletion

	JobRequestTimeByUID map[string]time.Time // by UID, when the creation of each acknowledged Job was requested
	Writes              []AcknowledgedWrite
	WriteAudits         []WriteAudit
	VolumeRecordsByPod  map[string][]VolumeRecord // the records read from each ledger and archive pod's volume at the end
	VolumeSizesByPod    map[string][]VolumeSize   // by ledger pod; the first is from before the schedule
	LogsByHost          map[int]WorkloadLog       // by host

	APISamples           []APISample
	SamplesByHost        map[int][]HostSample // by host
	ProbesByTarget       map[string][]Probe   // by target
	ResidentProbesByHost map[int][]Probe      // requests to the node port of each host's resident pod
	StatusCommandRuns    []StatusCommandRun
	ARPSamplesByAddress  map[string][]ARPSample // by address
}

// Impaired reports whether an accident was active on a host at some time from began to ended.
func (h *History) Impaired(host int, began, ended time.Time) bool {
	return slices.ContainsFunc(h.Steps, func(s Step) bool { return slices.Contains(s.ImpairedHosts, host) && s.Overlaps(began, ended) })
}

// Step is a step of the schedule as it ran. Ended is zero until it has been healed.
type Step struct {
	Interval
	Description   string
	ImpairedHosts []int // the hosts that it impairs; empty for an operator action that leaves them running
	SilencedHosts []int // the hosts that it keeps from renewing their fencing lease
	Disruptive    bool  // it may make the commands of other steps fail
	Failed        bool

	DisturbedHosts   []int    // the hosts whose pods it may stop or take out of their Services
	ChangedWorkloads []string // the workloads whose pods it asks to delete, or whose clients it redirects
}

// Restore is a restore command. Ended is zero while it runs.
type Restore struct {
	Interval
	SnapshotTaken      Interval  // when the restored snapshot was taken
	AllPeersRejoinedAt time.Time // when every peer was seen to be a voter of the restored cluster; zero until then
	KeptSingleton      bool      // the command said that the singleton stays on its current node
}

// Deletion is a request to delete the objects with a key.
type Deletion struct {
	At        time.Time
	ObjectKey string
}

// AcknowledgedWrite is the acknowledged creation of a numbered object.
type AcknowledgedWrite struct {
	Interval
	SequenceNumber int
}

// WriteAudit lists the numbered objects that the API had.
type WriteAudit struct {
	Interval
	FoundSequenceNumbers []int
}

// VolumeRecord is a line of a ledger or archive volume.
type VolumeRecord struct {
	At             time.Time
	Writer         string // unique for each start of a container
	SequenceNumber int
}

// VolumeRestore is the content of a pod's volume, as it was restored from a backup.
type VolumeRestore struct {
	Pod         string
	BackupTaken Interval
	ReadAt      time.Time
	Records     []VolumeRecord
}

// Undeletion is the content of an archive pod's volume, after its deleted PVC was brought back and the pod wrote again.
type Undeletion struct {
	Pod     string
	ReadAt  time.Time
	Records []VolumeRecord
}

// VolumeSize compares the size that a PVC requests with that of the file system which its pod sees. Both are in KiB.
type VolumeSize struct {
	At                          time.Time
	RequestedKiB, FileSystemKiB int64
}

// WorkloadLog is what the pods on a host have logged to that host's disk.
type WorkloadLog struct {
	ReadAt              time.Time
	FsyncedRecordsByPod map[string][]VolumeRecord // by pod; a record is logged after its fsync has returned
	JobRuns             []JobRun
	Connections         []Connection
}

// JobRun is one start of a Job's container.
type JobRun struct {
	At             time.Time
	PodUID, JobUID string
}

// Connection is a pod's attempt to reach a port of the web pods.
type Connection struct {
	At                time.Time
	ForbiddenByPolicy bool // by the NetworkPolicy
	Succeeded         bool
}

// APISample is the state of the API.
type APISample struct {
	Interval
	DeletionCheckedObjects []Object // objects that only a request may delete; terminating ones are left out
	Pods                   []Pod
	Nodes                  []Node
	HostResourceOwners     []string // everything that can own a HostResource: pod UIDs, PersistentVolume names, pod and Service addresses
}

// Object identifies an API object.
type Object struct {
	Key     string // such as "Node/name"
	UID     string
	Created time.Time // rounded down to a second
}

// Pod is what the checkers need of a pod.
type Pod struct {
	Name, UID  string
	Node       string // empty until it is scheduled
	VolumeNode string // the node of its volume, if it has one
	MilliCPU   int64
	Finished   bool
	// AwaitsVolume means that its PVC names a volume, but is not bound to it.
	AwaitsVolume bool

	Workload    string // the label "app"
	Host        int    // the number of Node
	Created     time.Time
	ReadySince  time.Time // zero if the pod is not ready
	Restarts    int32
	Terminating bool
}

// Node is what the checkers need of a Node.
type Node struct {
	Name                string
	AllocatableMilliCPU int64 // allocatable
	Schedulable         bool  // ready, not cordoned and without taints
	Taints              []string
}

// HostSample lists what exists on a host on behalf of API objects.
type HostSample struct {
	Interval
	Resources []HostResource
}

// HostResource is a process, mount, loop device, address, rule or directory on a host.
type HostResource struct {
	Kind  string
	Owner string // see APISample.HostResourceOwners
}

// LoadBalancerTarget begins the keys of History.ProbesByTarget that lead to the workload web.
const LoadBalancerTarget = "the load balancer of service "

// Probe is a request of a client outside the cluster.
type Probe struct {
	Interval
	Error string // empty if it succeeded
}

// StatusCommandRun is a run of `controld status`.
type StatusCommandRun struct {
	Interval
	Host     int
	ExitCode int
}

// ARPSample lists the Ethernet addresses that answered one ARP request.
type ARPSample struct {
	Interval
	Responders []string
}

// Recorder guards a History that several goroutines use.
type Recorder struct {
	mu      sync.Mutex
	history History
}

// NewRecorder returns a Recorder with an empty history.
func NewRecorder() *Recorder {
	return &Recorder{history: History{
		JobRequestTimeByUID:  map[string]time.Time{},
		VolumeRecordsByPod:   map[string][]VolumeRecord{},
		VolumeSizesByPod:     map[string][]VolumeSize{},
		LogsByHost:           map[int]WorkloadLog{},
		SamplesByHost:        map[int][]HostSample{},
		ProbesByTarget:       map[string][]Probe{},
		ResidentProbesByHost: map[int][]Probe{},
		ARPSamplesByAddress:  map[string][]ARPSample{},
	}}
}

// WithHistory calls f with exclusive access to the history, which f must not keep.
func (r *Recorder) WithHistory(f func(*History)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.history)
}
