// Package report defines the JSON that `controld whatif` prints. docs/availability/whatif.md describes it for users.
package report

// Scenario is what happens to a host.
type Scenario string

const (
	// Failure means that the host loses power without warning.
	Failure Scenario = "Failure"
	// Drain means that the host is drained and then shut down.
	Drain Scenario = "Drain"
)

// Outcome is the effect of a scenario on a pod, a workload or a Service.
type Outcome string

const (
	// Moves means that a pod is replaced on another node.
	Moves Outcome = "Moves"
	// Survives means that a workload or Service keeps at least one ready pod.
	Survives Outcome = "Survives"
	// Interrupted means that a workload or Service has no ready pod until a replacement has started.
	Interrupted Outcome = "Interrupted"
	// Stops means that nothing runs until the host is back.
	Stops Outcome = "Stops"
	// Unknown means that the outcome depends on a scheduler or controller that cannot be simulated.
	Unknown Outcome = "Unknown"
)

// Report has the answer for one or more hosts. Each answer assumes that only that host is lost.
type Report struct {
	Scenario Scenario `json:"scenario"`
	// Fencing is true if fencing is enabled for the cluster.
	Fencing bool   `json:"fencing"`
	Hosts   []Host `json:"hosts"`
	// Continue is set on a page that is not the last one. The next request passes it as the parameter "after".
	Continue string `json:"continue,omitempty"`
}

// Host is the answer for one host.
type Host struct {
	Name   string `json:"name"`
	IsNode bool   `json:"isNode"`
	IsPeer bool   `json:"isPeer"`
	// Fenced is true if the failed node would be fenced. Otherwise NotFencedBecause says why not.
	Fenced           bool   `json:"fenced"`
	NotFencedBecause string `json:"notFencedBecause,omitempty"`
	Quorum           Quorum `json:"quorum"`
	// Pods lists the host's pods, and the pods on other nodes that would be preempted or frozen.
	Pods []Pod `json:"pods"`
	// Workloads and Services list only those that lose a ready pod or an address.
	Workloads []Impact `json:"workloads"`
	Services  []Impact `json:"services"`
	// BlockingBudgets names the PodDisruptionBudgets that can keep a drain from finishing, as namespace/name.
	BlockingBudgets []string `json:"blockingBudgets,omitempty"`
	// CephProblem says why volumes on Ceph would be unavailable without the host, or why that is not known. The outcomes of
	// pods do not reflect it.
	CephProblem string `json:"cephProblem,omitempty"`
}

// Quorum is the state of the control plane without the host and without the peers that are already down.
type Quorum struct {
	Voters    int  `json:"voters"`
	Required  int  `json:"required"`
	Remaining int  `json:"remaining"`
	Survives  bool `json:"survives"`
}

// Pod is the outcome for one pod.
type Pod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Owner is the pod's workload as Kind/name.
	Owner   string  `json:"owner,omitempty"`
	Outcome Outcome `json:"outcome"`
	// To is the most likely node. Alternatives are other nodes that fit, and are listed only for a single host.
	To           string   `json:"to,omitempty"`
	Alternatives []string `json:"alternatives,omitempty"`
	// AfterSeconds is the time until the replacement can start. It excludes the start itself and the boot of a host.
	AfterSeconds int64 `json:"afterSeconds"`
	// StartsHost means that the autoscaler has to switch on the host in To.
	StartsHost bool `json:"startsHost,omitempty"`
	// Preempts and PreemptedBy name pods as namespace/name.
	Preempts    []string `json:"preempts,omitempty"`
	PreemptedBy string   `json:"preemptedBy,omitempty"`
	// Reason is set unless the pod moves. Message explains the reason, or a delay or uncertainty of the move.
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
}

// Impact is the outcome for a workload or a Service.
type Impact struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Replicas counts the pods, and Ready those that are ready now.
	Replicas int `json:"replicas"`
	Ready    int `json:"ready"`
	// Remaining counts the ready pods that are not affected, and Moving those that are replaced.
	Remaining int     `json:"remaining"`
	Moving    int     `json:"moving"`
	Outcome   Outcome `json:"outcome"`
	// AfterSeconds is the time until the first replacement can start, if the outcome is Interrupted.
	AfterSeconds int64 `json:"afterSeconds"`
	// Message is set if a Service stops for another reason than the loss of its pods.
	Message string `json:"message,omitempty"`
}

func (i Impact) String() string { return i.Kind + " " + i.Namespace + "/" + i.Name }

// Warnings names the hosts whose loss would stop something that has more than one replica.
type Warnings struct {
	Messages []string `json:"messages"`
	// AgeSeconds is the time since the leader computed the messages.
	AgeSeconds int64 `json:"ageSeconds"`
}
