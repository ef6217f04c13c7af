package consoleapi

import "time"

// Workloads lists the namespaces that the user can see, and the workloads of the selected one or of all.
type Workloads struct {
	Namespaces []Namespace `json:"namespaces,omitempty"`
	// Items is sorted by namespace, name and kind.
	Items []Workload `json:"items,omitempty"`
	More  int        `json:"more,omitempty"`
}

// Namespace counts the workloads of a namespace.
type Namespace struct {
	Name      string `json:"name"`
	Workloads Count  `json:"workloads"`
}

// Workload is a Deployment, StatefulSet, DaemonSet, CronJob or Job, or a Pod that none of them controls.
type Workload struct {
	Namespace string `json:"namespace"`
	Kind      string `json:"kind" text:"constant"`
	Name      string `json:"name"`
	// State is a word or two, such as Available, Degraded, Unavailable, Complete or Failed.
	State string `json:"state" text:"constant"`
	Level Level  `json:"level" text:"constant"`
	// Ready and Desired count pods, or the completions of a Job. Both are zero for a CronJob.
	Ready   int       `json:"ready"`
	Desired int       `json:"desired"`
	Created time.Time `json:"created,omitzero"`
}

// WorkloadDetail describes one workload or pod.
type WorkloadDetail struct {
	// Workload is nil if the object does not exist, could not be read, or may not be listed.
	Workload *Workload `json:"workload,omitempty"`
	// Absent is set if the object is known not to exist. It may still have Why, Events and logs.
	Absent bool  `json:"absent,omitempty"`
	Pods   []Pod `json:"pods,omitempty"`
	More   int   `json:"more,omitempty"`
	// Why is nil if the kind cannot be explained, or until the answer is known.
	Why *Why `json:"why,omitempty"`
	// Events has the newest events of the object and its pods first.
	Events []Event `json:"events,omitempty"`
	// CanReadLogs is false if the user lacks the right, which Page.Denied then names.
	CanReadLogs bool `json:"canReadLogs"`
}

// Pod is one pod.
type Pod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Node      string `json:"node,omitempty"`
	// State is as in `kubectl get pods`, such as Running or CrashLoopBackOff.
	State    string    `json:"state"`
	Level    Level     `json:"level" text:"constant"`
	Restarts int       `json:"restarts"`
	Created  time.Time `json:"created,omitzero"`
}

// Why is the answer of `kubectl tripod why`. Without waits, the object has all that it asks for.
type Why struct {
	Checked     time.Time `json:"checked"`
	Waits       []Wait    `json:"waits,omitempty"`
	Explanation []string  `json:"explanation,omitempty" text:"quote"`
}

// Wait is one thing that an object waits for, and who has to act.
type Wait struct {
	For string `json:"for" text:"quote"`
	By  string `json:"by"`
}

// Event is a Kubernetes event.
type Event struct {
	Time    time.Time `json:"time"`
	Warning bool      `json:"warning,omitempty"`
	// Object is Kind/name.
	Object  string `json:"object"`
	Reason  string `json:"reason"`
	Message string `json:"message" text:"quote"`
	Count   int    `json:"count,omitempty"`
}

// LogQuery selects the logs of the living and ended pods of a workload, or of one pod.
type LogQuery struct {
	Namespace string `query:"namespace"`
	Kind      string `query:"kind"`
	Name      string `query:"name"`
	// Since is written as in "48h". The default is one hour.
	Since time.Duration `query:"since"`
	// Grep keeps only the lines that contain this text.
	Grep string `query:"grep"`
	// Follow is "true" to keep the answer open for new lines.
	Follow bool `query:"follow"`
}

// LogLine is a line of a container, or else a Notice. The answer starts with at most the last 2,000 matching lines, oldest
// first. It is not redacted, as `kubectl logs` is not.
type LogLine struct {
	Time      time.Time `json:"time,omitzero"`
	Pod       string    `json:"pod,omitempty"`
	Container string    `json:"container,omitempty"`
	Text      string    `json:"text,omitempty"`
	// Notice is a sentence about the logs, such as a container's exit code or a node that did not answer.
	Notice string `json:"notice,omitempty"`
}
