package consoleapi

import "time"

// View selects the sections of a Page.
type View string

// The views. Each has the Summary, and the sections in its comment.
const (
	ViewOverview  View = "overview"  // Operations, and Summary.Warnings
	ViewHosts     View = "hosts"     // Hosts
	ViewHost      View = "host"      // Host; it needs a name
	ViewWorkloads View = "workloads" // Workloads; the namespace is optional
	ViewWorkload  View = "workload"  // Workload; it needs a namespace, a kind (Pod, or that of a Workload) and a name
	ViewVolumes   View = "volumes"   // Volumes; the namespace is optional
	ViewCeph      View = "ceph"      // Ceph
	ViewTimeline  View = "timeline"  // Timeline; the namespace is optional
)

// Query selects a Page.
type Query struct {
	View      View   `query:"view"`
	Namespace string `query:"namespace"`
	Kind      string `query:"kind"`
	Name      string `query:"name"`
	// Known is the Version of the page that the caller has.
	Known string `query:"known"`
}

// Page is one view, or a whole static report.
type Page struct {
	// Version changes whenever any field except Time changes.
	Version string `json:"version,omitempty" text:"constant"`
	// Time is when the answer was made, by the peer's clock. Ages are relative to it.
	Time      time.Time `json:"time"`
	Unchanged bool      `json:"unchanged,omitempty"`
	Static    bool      `json:"static,omitempty"`
	// User is the name under which the API server knows the viewer. It is empty in a report.
	User string `json:"user,omitempty"`
	// Site is nil for a team member, who sees only some namespaces.
	Site *Site `json:"site,omitempty"`
	// Outdated is set if the peer that has answered is not serving. The page then has what that peer knew last.
	Outdated *Outdated `json:"outdated,omitempty"`
	// Gaps has a sentence for each part that could not be collected.
	Gaps   []string `json:"gaps,omitempty" text:"entry"`
	Denied []Denial `json:"denied,omitempty"`

	Summary    Summary         `json:"summary,omitzero"`
	Operations []Operation     `json:"operations,omitempty"`
	Hosts      *Hosts          `json:"hosts,omitempty"`
	Host       *HostDetail     `json:"host,omitempty"`
	Workloads  *Workloads      `json:"workloads,omitempty"`
	Workload   *WorkloadDetail `json:"workload,omitempty"`
	Volumes    *Volumes        `json:"volumes,omitempty"`
	Ceph       *Ceph           `json:"ceph,omitempty"`
	Timeline   *Timeline       `json:"timeline,omitempty"`
}

// Site names the cluster, and the peer that has answered.
type Site struct {
	Peer    string `json:"peer"`
	Cluster string `json:"cluster"`
	Release string `json:"release"`
}

// Outdated says why the data of a page is not current.
type Outdated struct {
	// Since is when the peer noticed it, so the data can be older. It is zero if that is not known.
	Since   time.Time `json:"since,omitzero"`
	Message string    `json:"message" text:"constant"`
}

// Denial describes a missing right.
type Denial struct {
	// What completes "You cannot see", as in "the hosts".
	What string `json:"what"`
	// Ask is a sentence that says what to ask an administrator for.
	Ask string `json:"ask"`
}

// Level rates a state.
type Level string

// The levels. LevelUnknown is only a verdict: no problem is known, but something could not be checked.
const (
	LevelOK       Level = "ok"
	LevelInfo     Level = "info"
	LevelUnknown  Level = "unknown"
	LevelWarning  Level = "warning"
	LevelCritical Level = "critical"
)

// Summary says whether the site is well. For a team member, it describes only their namespaces.
type Summary struct {
	Verdict Level `json:"verdict" text:"constant"`
	// Headline states the verdict in a few words, as in "No problems found".
	Headline string `json:"headline" text:"constant"`
	// First is the problem to work on first.
	First *Warning `json:"first,omitempty"`
	// Problems counts the warnings that are not only advice.
	Problems int `json:"problems"`
	// Warnings has the most urgent group first. It is set only in the overview and in a report, as are the counts.
	Warnings  []WarningGroup `json:"warnings,omitempty"`
	Peers     *Count         `json:"peers,omitempty"`
	Nodes     *Count         `json:"nodes,omitempty"`
	Workloads *Count         `json:"workloads,omitempty"`
	Volumes   *Count         `json:"volumes,omitempty"`
}

// Count says how many things are well.
type Count struct {
	Well  int `json:"well"`
	Total int `json:"total"`
}

// WarningGroup holds the warnings that have the same code and severity.
type WarningGroup struct {
	Title string `json:"title"`
	// Total can be larger than len(Items).
	Total int       `json:"total"`
	Items []Warning `json:"items"`
}

// Warning is a health.Warning with its title. Commands in its texts stand between backquotes.
type Warning struct {
	Code string `json:"code"`
	// Severity is info, warning or critical.
	Severity Level     `json:"severity" text:"constant"`
	Title    string    `json:"title"`
	Host     string    `json:"host,omitempty"`
	Subject  string    `json:"subject,omitempty"`
	Message  string    `json:"message" text:"quote"`
	Since    time.Time `json:"since,omitzero"`
	NextStep string    `json:"nextStep"`
}

// Operation is an unfinished operation, such as an upgrade.
type Operation struct {
	Kind string `json:"kind" text:"constant"`
	// State is planned, running, waiting or stopped. A stopped operation needs an operator.
	State    string `json:"state" text:"constant"`
	Progress string `json:"progress" text:"quote"`
	// Cancel is the command that cancels the operation, if there is one.
	Cancel string `json:"cancel,omitempty"`
}

// Timeline is the site's history. A team member gets only the entries of their namespaces, and no series.
type Timeline struct {
	Checked time.Time `json:"checked"`
	// Entries has the newest entry first.
	Entries []Entry      `json:"entries,omitempty"`
	More    int          `json:"more,omitempty"`
	Series  []PeerSeries `json:"series,omitempty"`
}

// Entry is one occurrence in the timeline.
type Entry struct {
	Time      time.Time `json:"time"`
	Kind      string    `json:"kind" text:"constant"`
	Warning   bool      `json:"warning,omitempty"`
	Namespace string    `json:"namespace,omitempty"`
	Object    string    `json:"object,omitempty"`
	Message   string    `json:"message" text:"entry"`
	User      string    `json:"user,omitempty"`
	Peer      string    `json:"peer,omitempty"`
}

// PeerSeries has a peer's measurements, oldest first.
type PeerSeries struct {
	Peer    string   `json:"peer"`
	Samples []Sample `json:"samples,omitempty"`
}

// Sample has a peer's measurements for one minute. Zero means that there was nothing to measure.
type Sample struct {
	// Time is the end of the minute, in Unix seconds.
	Time int64 `json:"time"`
	// APIMillis and FsyncMillis are 99th percentiles.
	APIMillis   float64 `json:"api,omitempty"`
	FsyncMillis float64 `json:"fsync,omitempty"`
	// MemoryBytes is controld's resident set size.
	MemoryBytes int64 `json:"memory,omitempty"`
}

// Failure is the body of an answer of the local server whose status is not 200.
type Failure struct {
	Reason Reason `json:"reason"`
	// Message says what happened and what to do.
	Message string `json:"message"`
}

// Reason is the category of a Failure.
type Reason string

// The reasons.
const (
	ReasonToken       Reason = "token"       // The page lacks the token of this run of the command.
	ReasonCredential  Reason = "credential"  // The user's credential has expired or was revoked.
	ReasonUnreachable Reason = "unreachable" // No peer answers.
	ReasonUnsupported Reason = "unsupported" // The peers run a release without the console.
	ReasonForbidden   Reason = "forbidden"   // The user may not read these logs, or use the console at all.
	ReasonInvalid     Reason = "invalid"     // The query is malformed.
)
