package consoleapi

import "time"

// Hosts lists the peers and the nodes. A host can be in both lists.
type Hosts struct {
	Peers []Host `json:"peers,omitempty"`
	// Nodes is sorted by rack and name.
	Nodes []Host `json:"nodes,omitempty"`
	More  int    `json:"more,omitempty"`
	// Risks names the hosts whose failure would stop something that has several replicas. It is nil until that is known.
	Risks *Risks `json:"risks,omitempty"`
}

// Risks has a sentence for each risk.
type Risks struct {
	Checked  time.Time `json:"checked"`
	Messages []string  `json:"messages,omitempty"`
}

// Host is a peer or a node.
type Host struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Rack is the node's label topology.tripod.dev/rack, or else its zone.
	Rack string `json:"rack,omitempty"`
	// State is a word or two, such as Leader, Ready or Lost.
	State string `json:"state" text:"constant"`
	Level Level  `json:"level" text:"constant"`
	// Problems lists the codes of the host's warnings, and ProblemLevel rates the worst.
	Problems     string `json:"problems,omitempty"`
	ProblemLevel Level  `json:"problemLevel,omitempty" text:"constant"`

	// These fields are set for peers. ResidentBytes is set only in a report.
	Version       string  `json:"version,omitempty"`
	Lag           *uint64 `json:"lag,omitempty"`
	DiskFree      int64   `json:"diskFree,omitempty"`
	ResidentBytes int64   `json:"residentBytes,omitempty"`

	// These fields are set for nodes.
	Cordoned bool   `json:"cordoned,omitempty"`
	CPU      *Usage `json:"cpu,omitempty"`    // millicores
	Memory   *Usage `json:"memory,omitempty"` // bytes
	Pods     *Usage `json:"pods,omitempty"`
}

// Usage is the used part of a resource.
type Usage struct {
	Used  int64 `json:"used"`
	Total int64 `json:"total"`
}

// HostDetail describes one host. Peer and Node are both nil if there is no such host.
type HostDetail struct {
	Peer     *Host     `json:"peer,omitempty"`
	Node     *Host     `json:"node,omitempty"`
	Warnings []Warning `json:"warnings,omitempty"`
	// History has the node's load during the last day, oldest first. MilliCPU and MemoryBytes are the node's capacity.
	History     []Load `json:"history,omitempty"`
	MilliCPU    int64  `json:"milliCPU,omitempty"`
	MemoryBytes int64  `json:"memoryBytes,omitempty"`
	Pods        []Pod  `json:"pods,omitempty"`
	More        int    `json:"more,omitempty"`
	// IfItFails is nil until the prediction has been made.
	IfItFails *Prediction `json:"ifItFails,omitempty"`
}

// Load is what a node used at one time.
type Load struct {
	Time        time.Time `json:"time"`
	MilliCPU    int64     `json:"milliCPU"`
	MemoryBytes int64     `json:"memoryBytes"`
}

// Prediction says what happens if a host loses power.
type Prediction struct {
	Checked        time.Time `json:"checked"`
	QuorumSurvives bool      `json:"quorumSurvives"`
	// Notes has sentences about fencing and Ceph.
	Notes []string `json:"notes,omitempty" text:"quote"`
	// Impacts has the workloads, Services and single pods that are affected, with those that stop first.
	Impacts []Impact `json:"impacts,omitempty"`
	More    int      `json:"more,omitempty"`
}

// Impact is the effect of a host's failure on one object.
type Impact struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Outcome is Stops, Unknown, Interrupted or Survives.
	Outcome string `json:"outcome" text:"constant"`
	// AfterSeconds is how long an interruption lasts at least.
	AfterSeconds int64  `json:"afterSeconds,omitempty"`
	Message      string `json:"message,omitempty" text:"quote"`
}
