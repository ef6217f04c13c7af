package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// Request holds the options of an upgrade.
type Request struct {
	// To is the target version of Tripod's packages. Empty means the newest in the supply.
	To string `json:"to,omitempty"`
	// System upgrades the hosts' other packages instead of Tripod's.
	System bool `json:"system,omitempty"`
	Drain  bool `json:"drain,omitempty"`
	Reboot bool `json:"reboot,omitempty"`
	// Check stops after the preflight check.
	Check bool `json:"check,omitempty"`
	// Skip lists nodes that are not upgraded and whose health is ignored.
	Skip []string `json:"skip,omitempty"`
}

// Role selects which daemon's upgrade agent acts on a host. A host with both daemons appears in a plan twice, except in
// a system upgrade.
type Role string

// The roles.
const (
	Peer Role = "peer"
	Node Role = "node"
)

func (r Role) daemonName() string { return map[Role]string{Peer: "controld", Node: "noded"}[r] }

// Host is one entry in a plan's sequence of hosts.
type Host struct {
	Role Role   `json:"role"`
	Name string `json:"name"`
	// Before holds the previous versions of the packages that the upgrade changes on this host.
	Before upkeepapi.Versions `json:"before,omitempty"`
}

func (h Host) String() string { return string(h.Role) + " " + h.Name }

// Stage is the current phase of a plan.
type Stage string

// The stages, in order.
const (
	Preflight Stage = "look"
	Snapshot  Stage = "snapshot"
	Drain     Stage = "drain"
	Install   Stage = "install"
	Reboot    Stage = "reboot"
	Settle    Stage = "settle"
	Done      Stage = "done"
)

// stageTimeouts limits how long each stage may take. A new leader restarts the timer.
var stageTimeouts = map[Stage]time.Duration{Preflight: 10 * time.Minute, Snapshot: 10 * time.Minute, Drain: 10 * time.Minute, Install: 20 * time.Minute, Reboot: 30 * time.Minute, Settle: 10 * time.Minute}

// Plan is the state of one upgrade or rollback.
type Plan struct {
	ID string `json:"id"`
	// Cluster is the ID of the cluster in which an operator last started or changed the plan. A restore changes the
	// cluster's ID.
	Cluster uint64 `json:"cluster,string"`
	Request
	// Back is true for a rollback, in which hosts return to their Before versions.
	Back bool `json:"back,omitempty"`
	// OneWay explains why a rollback is impossible. It is empty if one is possible.
	OneWay string `json:"oneWay,omitempty"`

	// RolledBack is the version that an earlier plan rolled back. It is installed again only if a request names it.
	RolledBack string `json:"rolledBack,omitempty"`

	Hosts []Host `json:"hosts"`
	At    int    `json:"at"` // index of the current host
	Stage Stage  `json:"stage"`
	// Try counts retries, so that a retried task has a new ID.
	Try int `json:"try,omitempty"`
	// Held withholds the install or reboot task until nothing keeps the host running and the plan has the disruption lock.
	Held bool `json:"held,omitempty"`
	// Unreported is the ID of a task that was withdrawn before its host reported it, so the host may still be running it.
	Unreported string `json:"unreported,omitempty"`
	// Stopped lists the reasons why the plan needs an operator before it can continue.
	Stopped []string `json:"stopped,omitempty"`
	// Then is a pending command, "pause" or "back". It takes effect once the current host is in a safe state.
	Then string `json:"then,omitempty"`

	Snapshot string   `json:"snapshot,omitempty"`
	Notes    []string `json:"notes,omitempty"`
	// Checks has the results of a plan that runs only the preflight check. Read it with CheckReport.
	Checks health.Report `json:"checks,omitempty"`
}

// Open reports whether the plan has started and not finished. A failed preflight check counts as finished.
func (p Plan) Open() bool {
	return p.ID != "" && p.Stage != Done && (p.Stage != Preflight || p.Stopped == nil)
}

// Runs reports whether the plan is open and not stopped.
func (p Plan) Runs() bool { return p.Open() && p.Stopped == nil }

const stoppedAfterRestoreReason = "the cluster has been restored or recovered since the upgrade began: run `controld upgrade cancel`"

// StoppedByRestore reports whether a restore or recovery stopped the plan. The plan then lacks the steps that were
// taken after its state was saved.
func (p Plan) StoppedByRestore() bool { return slices.Contains(p.Stopped, stoppedAfterRestoreReason) }

// stopIfRestored stops a running plan that belongs to another cluster ID. A restored cluster must not resume an upgrade
// from its snapshot without an operator.
func (p Plan) stopIfRestored(cluster uint64) Plan {
	if p.Runs() && p.Cluster != cluster {
		p.Then, p.Stopped = "", []string{stoppedAfterRestoreReason}
	}
	return p
}

func (p Plan) skipsHost(h Host) bool { return h.Role == Node && slices.Contains(p.Skip, h.Name) }

// Current returns the host that is being upgraded, if any.
func (p Plan) Current() (Host, bool) {
	if p.Stage == Preflight || p.Stage == Snapshot || p.Stage == Done || p.At >= len(p.Hosts) {
		return Host{}, false
	}
	return p.Hosts[p.At], true
}

// DrainedNode returns the name of the node that must currently be drained, or "".
func (p Plan) DrainedNode() string {
	if h, ok := p.Current(); ok && p.Drain && h.Role == Node && !p.skipsHost(h) {
		return h.Name
	}
	return ""
}

// stageIsDisruptive reports whether the present stage may take a host's daemons down.
func (p Plan) stageIsDisruptive() bool { return p.Stage == Install || p.Stage == Reboot }

// otherUnhealthyPeers describes the unhealthy peers on hosts other than the current one. While there are any, the current host is
// not drained, upgraded or rebooted, because the cluster could lose its quorum.
func (p Plan) otherUnhealthyPeers(s Observation) []string {
	h, ok := p.Current()
	if !ok {
		return nil
	}
	var unhealthy []operation.Peer
	for _, text := range s.Peers {
		name, problem, _ := strings.Cut(strings.TrimPrefix(text, "peer "), " ")
		unhealthy = append(unhealthy, operation.Peer{Name: name, Problem: problem})
	}
	if err := operation.MayStop(cmp.Or(s.peerOn(h), h.Name), operation.Install, unhealthy); err != nil {
		return []string{fmt.Sprintf("%v: %s waits until the other peers are healthy", err, h)}
	}
	return nil
}

// stopObstacles lists the reasons why the current host must keep running.
func (p Plan) stopObstacles(s Observation) []string {
	return slices.Concat(p.otherUnhealthyPeers(s), p.cephWaits(s))
}

func (p Plan) taskID() string { return fmt.Sprintf("%s-%d-%s-%d", p.ID, p.At, p.Stage, p.Try) }

// OrderFor returns the task that a host must perform now, or nil.
func (p Plan) OrderFor(role Role, name string) *upkeepapi.Task {
	matches, i := func(h Host) bool { return h.Role == role && h.Name == name }, -1
	if p.Stage == Preflight {
		i = slices.IndexFunc(p.Hosts, matches)
	} else if h, ok := p.Current(); ok && matches(h) { // avoid a search, because every host calls this at each step
		i = p.At
	}
	act, ok := map[Stage]upkeepapi.Action{Preflight: upkeepapi.Preflight, Install: upkeepapi.Install, Reboot: upkeepapi.Reboot}[p.Stage]
	if !ok || !p.Runs() || p.Held && p.stageIsDisruptive() || i < 0 || p.skipsHost(p.Hosts[i]) {
		return nil
	}
	o := &upkeepapi.Task{ID: p.taskID(), Act: act}
	switch {
	case p.Back:
		o.Packages, o.RollbackFrom = p.Hosts[i].Before, p.To
	case p.System:
		o.System = true
	default:
		o.Packages = upkeepapi.Versions{role.daemonName(): p.To, "kubectl": p.To, "tripod-kubectl": p.To}
		o.OneWay = p.OneWay != "" && role == Peer
	}
	return o
}

// Observation is the cluster state from which the leader decides the next step.
type Observation struct {
	// Reports holds the report of each host in the cluster, keyed by Host.String.
	Reports map[string]upkeepapi.Report
	// failedChecks lists the preflight failures other than health problems and errors that hosts report.
	failedChecks health.Report
	// Obstacles lists further preflight failures, which a caller of Next may add.
	Obstacles []string
	// Warnings lists the preflight findings that might delay the upgrade later.
	Warnings []string
	// PeerOfNode names the peer that runs on the same host as a node, by the node's name.
	PeerOfNode map[string]string
	// Peers and Nodes list health problems, each starting with Host.String. Well is how long both lists have been empty
	// in this stage.
	Peers, Nodes []string
	Well         time.Duration
	// mustAskCeph means that a host may stop only if ceph has an answer for it, without a refusal.
	mustAskCeph bool
	ceph        cephAnswer
	// lockRefusal says why the plan did not get the disruption lock in the previous step.
	lockRefusal string
	// Staying lists the pods that a drain has not removed yet, each with the reason.
	Staying []string
	// Snapshot is the location of the snapshot taken in the Snapshot stage.
	Snapshot string
	// Failure is the error of the leader's action in this step.
	Failure error
	// Waited is how long the stage has lasted under this leader.
	Waited time.Duration
}

const (
	// minHealthyTime is how long the cluster must be healthy before the next host is upgraded.
	minHealthyTime = 2 * time.Second
	// unhealthyGracePeriod is how long the preflight check waits for an unhealthy host, whose daemon may just be
	// restarting.
	unhealthyGracePeriod = 20 * time.Second
	// maxListedProblems limits the number of problems that a plan lists, so that it fits in the store.
	maxListedProblems = 50
)

// Next returns the plan that follows from an observation, and what that plan is waiting for.
func Next(p Plan, s Observation) (next Plan, waits []string) {
	if !p.Runs() {
		return p, nil
	}
	if p.Then != "" && (p.Stage == Preflight || p.Stage == Snapshot || p.Stage == Drain) {
		return p.applyPendingCommand(), nil
	}
	h, _ := p.Current()
	r, isMember := s.Reports[h.String()]
	previous, reported := p, r.Order == p.taskID()
	if reported {
		p.Unreported = ""
	}
	switch {
	case s.Failure != nil:
		waits = []string{s.Failure.Error()}
	case p.Stage == Preflight:
		p, waits = p.evaluatePreflight(s)
	case p.Stage == Snapshot:
		p.Snapshot = s.Snapshot
		p = p.advanceToHost(0)
	case !isMember || p.skipsHost(h): // a host without a report entry has been removed from the cluster
		p = p.advanceToHost(p.At + 1)
	case p.Stage == Drain:
		if waits = slices.Concat(p.stopObstacles(s), s.Staying); len(waits) == 0 {
			p.Stage = Install
		}
	case p.Stage == Settle:
		// A rollback must not wait for nodes that the new version has broken.
		if waits = s.Peers; !p.Back {
			waits = slices.Concat(s.Peers, s.Nodes)
		}
		if waits = slices.Concat(waits, cephSettleWaits(s)); len(waits) == 0 && (p.Back || s.Well >= minHealthyTime) {
			p = p.advanceToHost(p.At + 1)
		}
	case !reported:
		if waits = p.stopObstacles(s); len(waits) == 0 {
			waits = []string{cmp.Or(s.lockRefusal, noReportMessage(h))}
		} else if p.Then == "pause" {
			p = p.applyPendingCommand()
		}
	case r.Failed != "":
		p.Stopped = []string{h.String() + ": " + r.Failed}
	case p.Stage == Install && p.Reboot && (!p.Back || len(r.Before) > 0):
		p.Stage = Reboot
	default:
		p.Stage = Settle
	}
	// Checked at every step, so that a task that a host has not started yet is withdrawn when another peer fails.
	if s.Failure == nil {
		p.Held = p.Runs() && p.stageIsDisruptive() && len(p.stopObstacles(s)) > 0
	}
	if len(waits) > 0 && s.Waited > stageTimeouts[p.Stage] {
		p.Stopped = append([]string{timeoutMessage(p.Stage)}, waits...)
		p.Held = p.Held || previous.Held // The task may have been withheld for the lack of the disruption lock.
	}
	if n := len(p.Stopped); n > maxListedProblems {
		p.Stopped = append(p.Stopped[:maxListedProblems:maxListedProblems], fmt.Sprintf("and %d more", n-maxListedProblems))
	}
	if p.Stopped != nil && p.Then != "" {
		p = p.applyPendingCommand()
	}
	if !reported {
		p = p.noteWithdrawnTask(previous)
	}
	return p, waits
}

// noteWithdrawnTask sets Unreported if p no longer offers the install or reboot task that the previous plan offered.
func (p Plan) noteWithdrawnTask(previous Plan) Plan {
	if previous.stageIsDisruptive() && !previous.Held && p.taskID() == previous.taskID() && (p.Held || !p.Runs()) {
		p.Unreported = p.taskID()
	}
	return p
}

// timeoutPrefix must not change, because it identifies a timeout in a stored plan.
func timeoutPrefix(s Stage) string { return fmt.Sprintf("the stage %q ", s) }

func timeoutMessage(s Stage) string {
	return fmt.Sprintf("%sdid not finish within %s", timeoutPrefix(s), stageTimeouts[s])
}

func noReportMessage(h Host) string {
	return fmt.Sprintf("%s has not reported the result of this step yet; if this persists, see `journalctl -u %s-upkeep` there", h, h.Role.daemonName())
}

// evaluatePreflight waits until all hosts have reported, so that one preflight check lists every problem.
func (p Plan) evaluatePreflight(s Observation) (_ Plan, waits []string) {
	problems := slices.Concat(s.failedChecks, resultsFor(health.CheckPlan.Fail, s.Obstacles), resultsFor(health.CheckHosts.Fail, slices.Concat(s.Peers, s.Nodes)))
	var hosts []Host
	warnings := resultsFor(health.CheckDrain.Warn, s.Warnings[:min(len(s.Warnings), maxListedProblems)])
	notes := slices.Clone(warnings)
	oneWay := 0
	for _, h := range p.Hosts {
		switch r, isMember := s.Reports[h.String()]; {
		case !isMember || p.skipsHost(h):
		case r.Installed == nil:
			problems = append(problems, health.CheckPackages.Fail(h.String()+" has no upgrade agent that has reported", "see `journalctl -u '*-upkeep'` on that host"))
		case r.Order != p.taskID():
			waits = append(waits, noReportMessage(h))
		case r.Failed != "" && r.Problem != "":
			problems = append(problems, health.CheckPackages.Fail(h.String()+": "+r.Problem+"\n"+r.Failed, ""))
		case r.Failed != "":
			problems = append(problems, health.CheckPackages.Fail(h.String()+": "+r.Failed, ""))
		case len(r.Before)+len(r.OneWay) > 0:
			if hosts = append(hosts, Host{h.Role, h.Name, r.Before}); len(r.OneWay) == 0 {
				continue
			}
			if oneWay++; oneWay <= maxListedProblems {
				notes = append(notes, health.CheckPackages.Warn(fmt.Sprintf("a rollback would not undo these packages on %s, because they are new or the supply lacks their earlier version: %s", h, strings.Join(r.OneWay, ", ")), ""))
			}
		}
	}
	if oneWay > maxListedProblems {
		notes = append(notes, health.CheckPackages.Warn(fmt.Sprintf("a rollback would be incomplete on %d more hosts", oneWay-maxListedProblems), ""))
	}
	if len(waits) == 0 {
		problems = append(Plan{Hosts: hosts}.sizeLimitProblems(), problems...) // put this first, because a long list is truncated
	}
	switch unhealthy := slices.Concat(s.Peers, s.Nodes); {
	case len(unhealthy) > 0 && s.Waited < unhealthyGracePeriod:
		return p, unhealthy
	case len(waits) > 0 && len(unhealthy) == 0: // an unhealthy host may never report
		return p, waits
	case len(problems) > 0:
		return p.withResults(slices.Concat(problems, warnings)), nil
	case p.Check || len(hosts) == 0:
		p.Hosts, p.Stage = hosts, Done
	default:
		p.Hosts, p.Stage = hosts, Snapshot
	}
	return p.withResults(notes), nil
}

// advanceToHost moves on to the host at the given index, and then applies any pending command.
func (p Plan) advanceToHost(at int) Plan {
	switch p.At, p.Try, p.Held, p.Unreported = at, 0, false, ""; {
	case at >= len(p.Hosts):
		p.Stage = Done
	case p.Drain && p.Hosts[at].Role == Node, p.Then == "back": // in the Drain stage a rollback treats the host as unchanged
		p.Stage = Drain
	default:
		p.Stage, p.Held = Install, true
	}
	if p.Then != "" {
		return p.applyPendingCommand()
	}
	return p
}

// pausedReason must not change, because it identifies a pause in a stored plan.
const pausedReason = "an operator has paused it"

// Paused reports whether an operator stopped the plan.
func (p Plan) Paused() bool { return slices.Contains(p.Stopped, pausedReason) }

// applyPendingCommand applies a pending pause or rollback. No host may be in the middle of a task.
func (p Plan) applyPendingCommand() Plan {
	then := p.Then
	switch p.Then = ""; {
	case then == "back":
		return p.rollbackPlan()
	case p.Runs():
		p.Stopped = []string{pausedReason}
	}
	return p
}

// rollbackPlan returns a plan that rolls back the hosts that may have changed, in reverse order.
func (p Plan) rollbackPlan() Plan {
	touched := min(p.At+1, len(p.Hosts))
	switch p.Stage {
	case Preflight, Snapshot:
		touched = 0
	case Drain:
		touched = p.At
	}
	p.Hosts = slices.DeleteFunc(slices.Clone(p.Hosts[:touched]), func(h Host) bool { return len(h.Before) == 0 })
	slices.Reverse(p.Hosts)
	p.ID, p.Back, p.Then, p.Stopped, p.Notes = p.ID+"-back", true, "", nil, nil
	if slices.ContainsFunc(p.Hosts, func(h Host) bool { return readsOnlyOwnFile(h.Before["noded"]) }) {
		p.Notes = []string{mappedVolumesNote}
	}
	return p.advanceToHost(0)
}

const mappedVolumesNote = "0.2.0 cannot back up, expand or share a local volume that was mounted through the device mapper after the upgrade: " +
	"when the rollback has ended, drain each node on which `dmsetup ls` lists such a volume"

var errNoUpgrade = errors.New("no upgrade is under way")

// Command returns the plan after an operator's command: resume, pause, back or cancel.
func Command(p Plan, command string) (Plan, error) {
	switch {
	case command == "back" && (p.ID == "" || p.Check || p.Back && !p.Open() || p.Stage == Preflight && !p.Open()):
		return p, errors.New("there is no upgrade to roll back; if a restore has removed its record, downgrade one host at a time with apt, nodes first")
	case command == "back" && p.StoppedByRestore() && p.Stage == Snapshot:
		return p, errors.New("cannot roll back: the restored snapshot does not record which hosts were upgraded: run `controld upgrade cancel`, and downgrade the hosts with apt if needed")
	case command == "back" && p.OneWay != "" && p.Stage != Preflight && p.Stage != Snapshot:
		return p, errors.New(p.OneWay)
	case command == "back" && !p.Back && p.Runs():
		p.Then = command
	case command == "back" && !p.Back:
		p = p.rollbackPlan()
	case !p.Open():
		return p, errNoUpgrade
	case command == "resume" || command == "back":
		if p.Then = ""; p.Stopped != nil {
			p.Unreported = p.unreportedTask()
			p.Stopped, p.Try, p.Held = nil, p.Try+1, p.stageIsDisruptive()
		}
	case command == "pause" && p.Runs():
		p.Then = command
	case command == "pause":
	case command == "cancel" && p.Runs():
		return p, errors.New("the upgrade is running: run `controld upgrade pause` first")
	case command == "cancel": // keep the changed hosts, for a later rollback
		if p.Stage == Snapshot {
			p.Hosts = nil
		}
		p.Hosts, p.Stage, p.Stopped, p.Held = p.Hosts[:min(p.At+1, len(p.Hosts))], Done, nil, false
		p.Notes = append(slices.Clone(p.Notes), CancelledNote)
	default:
		return p, fmt.Errorf("unknown upgrade command %q", command)
	}
	return p, nil
}

// CancelledNote is among the Notes of a plan that was cancelled.
const CancelledNote = "an operator has cancelled it: not all hosts have had their turn"
