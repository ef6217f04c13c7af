package operation

import "fmt"

// State says whether an operation makes progress.
type State string

// The states of an unfinished operation.
const (
	Planned State = "planned" // It has not changed anything yet.
	Running State = "running"
	Waiting State = "waiting" // Only hosts that catch up by themselves remain, and those may be off for months.
	Stopped State = "stopped" // It needs an operator.
)

// Status describes an unfinished operation. Each feature derives it from its own state.
type Status struct {
	Kind     Kind   `json:"kind"`
	State    State  `json:"state"`
	Progress string `json:"progress"`
	// Cancel is the command that cancels the operation. It is empty if the operation cannot be cancelled.
	Cancel string `json:"cancel,omitempty"`
	// SkippedNodes lists the nodes that the operator has excluded.
	SkippedNodes []string `json:"skippedNodes,omitempty"`
	// Steps identifies the unfinished steps that stop a peer. A step holds the disruption lock only while it is listed.
	Steps []string `json:"-"`
	// Hosts has the names of the hosts that the operation is restarting now, if it knows them.
	Hosts []string `json:"-"`
	// MayRestart has the name and addresses of a host that may still restart, because its task has outlasted the stopped
	// operation.
	MayRestart []string `json:"-"`
}

// String returns the operation's line in `controld status`.
func (s Status) String() string {
	cancel := "it cannot be cancelled"
	if s.Cancel != "" {
		cancel = "to cancel it, run `" + s.Cancel + "`"
	}
	return fmt.Sprintf("%s (%s): %s; %s", s.Kind, s.State, s.Progress, cancel)
}

// Remaining describes the hosts that an operation has yet to change. There must be at least one.
func Remaining(hosts []string) string {
	if len(hosts) == 1 {
		return hosts[0] + " remains"
	}
	return fmt.Sprintf("%s and %d more remain", hosts[0], len(hosts)-1)
}
