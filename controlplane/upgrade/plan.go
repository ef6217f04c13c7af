package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/upkeep"
)

// Request is what an operator asks for.
type Request struct {
	// To is the version of Tripod's packages; "": the highest in the supply.
	To string `json:"to,omitempty"`
	// System is an upgrade of the hosts' other packages instead.
	System bool `json:"system,omitempty"`
	Drain  bool `json:"drain,omitempty"`
	Reboot bool `json:"reboot,omitempty"`
	// Check ends it after the look.
	Check bool `json:"check,omitempty"`
	// Skip are nodes that are left as they are, and whose health does not count.
	Skip []string `json:"skip,omitempty"`
}

// Role is which daemon's agent acts on a host. A host with both is in a plan twice, unless that is of the System.
type Role string

// The roles.
const (
	Peer Role = "peer"
	Node Role = "node"
)

func (r Role) daemon() string { return map[Role]string{Peer: "controld", Node: "noded"}[r] }

// Host is one turn of a plan.
type Host struct {
	Role Role   `json:"role"`
	Name string `json:"name"`
	// Before are the packages that its turn changes, as they were.
	Before upkeep.Versions `json:"before,omitempty"`
}

func (h Host) String() string { return string(h.Role) + " " + h.Name }

// Stage is where a plan is.
type Stage string

// The stages, in order.
const (
	Look     Stage = "look"
	Snapshot Stage = "snapshot"
	Drain    Stage = "drain"
	Install  Stage = "install"
	Reboot   Stage = "reboot"
	Settle   Stage = "settle"
	Done     Stage = "done"
)

// patience is how long a stage may take under one leader.
var patience = map[Stage]time.Duration{Look: 10 * time.Minute, Snapshot: 10 * time.Minute, Drain: 10 * time.Minute, Install: 20 * time.Minute, Reboot: 30 * time.Minute, Settle: 10 * time.Minute}

// Plan is one upgrade, or its way back.
type Plan struct {
	ID string `json:"id"`
	// Cluster is the ID of the one in which an operator has last said to go on. A restore makes another.
	Cluster uint64 `json:"cluster,string"`
	Request
	// Back says that hosts return to their Before.
	Back bool `json:"back,omitempty"`
	// OneWay says why they cannot.
	OneWay string `json:"oneWay,omitempty"`

	Hosts []Host `json:"hosts"`
	At    int    `json:"at"` // whose turn it is
	Stage Stage  `json:"stage"`
	// Try makes an order that failed a new one.
	Try int `json:"try,omitempty"`
	// Held withholds the order to install or reboot, until the leader has seen that all other peers are healthy.
	Held bool `json:"held,omitempty"`
	// Stopped says why it does not go on by itself.
	Stopped []string `json:"stopped,omitempty"`
	// Then is what an operator wants when the host whose turn it is may be left: "pause" or "back".
	Then string `json:"then,omitempty"`

	Snapshot string   `json:"snapshot,omitempty"`
	Notes    []string `json:"notes,omitempty"`
}

// Open tells whether hosts have begun, and not all have ended.
func (p Plan) Open() bool {
	return p.ID != "" && p.Stage != Done && (p.Stage != Look || p.Stopped == nil)
}

// Runs tells whether the leader has something to do.
func (p Plan) Runs() bool { return p.Open() && p.Stopped == nil }

// in is the plan as a cluster has it. One that was restored must not go on unasked with what it was restored from.
func (p Plan) in(cluster uint64) Plan {
	if p.Runs() && p.Cluster != cluster {
		p.Then, p.Stopped = "", []string{"the cluster has been restored or recovered since it began: `controld upgrade cancel` ends it"}
	}
	return p
}

func (p Plan) skips(h Host) bool { return h.Role == Node && slices.Contains(p.Skip, h.Name) }

// Current is the host whose turn it is.
func (p Plan) Current() (Host, bool) {
	if p.Stage == Look || p.Stage == Snapshot || p.Stage == Done || p.At >= len(p.Hosts) {
		return Host{}, false
	}
	return p.Hosts[p.At], true
}

// Emptied is the node that is to have no pods now.
func (p Plan) Emptied() string {
	if h, ok := p.Current(); ok && p.Drain && h.Role == Node && !p.skips(h) {
		return h.Name
	}
	return ""
}

// disrupts reports whether the present stage may take a host's daemons down.
func (p Plan) disrupts() bool { return p.Stage == Install || p.Stage == Reboot }

// blockers are the unhealthy peers on other hosts than the one whose turn it is. While there is one, that host is not
// drained, upgraded or rebooted, because the cluster could lose its quorum.
func (p Plan) blockers(s Seen) (blockers []string) {
	h, ok := p.Current()
	if !ok {
		return nil
	}
	own := Host{Role: Peer, Name: h.Name}
	if name, ok := s.PeerOfNode[h.Name]; ok && h.Role == Node {
		own.Name = name
	}
	for _, problem := range s.Peers {
		if !strings.HasPrefix(problem, own.String()+" ") {
			blockers = append(blockers, fmt.Sprintf("%s: %s waits until the other peers are healthy", problem, h))
		}
	}
	return blockers
}

func (p Plan) orderID() string { return fmt.Sprintf("%s-%d-%s-%d", p.ID, p.At, p.Stage, p.Try) }

// OrderFor is what a host is to do now; nil: nothing.
func (p Plan) OrderFor(role Role, name string) *upkeep.Order {
	is, i := func(h Host) bool { return h.Role == role && h.Name == name }, -1
	if p.Stage == Look {
		i = slices.IndexFunc(p.Hosts, is)
	} else if h, ok := p.Current(); ok && is(h) { // every host asks at each step
		i = p.At
	}
	act, ok := map[Stage]upkeep.Act{Look: upkeep.Look, Install: upkeep.Install, Reboot: upkeep.Reboot}[p.Stage]
	if !ok || !p.Runs() || p.Held && p.disrupts() || i < 0 || p.skips(p.Hosts[i]) {
		return nil
	}
	o := &upkeep.Order{ID: p.orderID(), Act: act}
	switch {
	case p.Back:
		o.Packages = p.Hosts[i].Before
	case p.System:
		o.System = true
	default:
		o.Packages = upkeep.Versions{role.daemon(): p.To, "kubectl": p.To}
		o.OneWay = p.OneWay != "" && role == Peer
	}
	return o
}

// Seen is what the leader knows.
type Seen struct {
	// Reports are by Host.String, of the hosts that are in the cluster.
	Reports map[string]upkeep.Report
	// Obstacles are, in Look, what would stop the upgrade beside health and hosts.
	Obstacles []string
	// Warnings are, in Look, what might hold the upgrade up later.
	Warnings []string
	// PeerOfNode names the peer that runs on the same host as a node, by the node's name.
	PeerOfNode map[string]string
	// Peers and Nodes say what is not well with them, each beginning with Host.String. Well is for how long both have been empty in this stage.
	Peers, Nodes []string
	Well         time.Duration
	// Staying are, in Drain, the pods that have not left, each with why.
	Staying []string
	// Snapshot is, in that stage, the one that was taken.
	Snapshot string
	// Failure is of what the leader tried to do.
	Failure error
	// Waited is for how long this leader has seen the stage.
	Waited time.Duration
}

const (
	// settled is how long the cluster is well between two hosts.
	settled = 2 * time.Second
	// passing is how long a look waits for a host that is unwell: a daemon may just be starting again.
	passing = 20 * time.Second
	// mostTold is of how many hosts a plan tells what is wrong: it has to fit the store.
	mostTold = 50
)

// Next is the plan after a look at the cluster, and what it waits for.
func Next(p Plan, s Seen) (next Plan, waits []string) {
	if !p.Runs() {
		return p, nil
	}
	if p.Then != "" && (p.Stage == Look || p.Stage == Snapshot || p.Stage == Drain) {
		return p.heed(), nil
	}
	h, _ := p.Current()
	r, there := s.Reports[h.String()]
	switch {
	case s.Failure != nil:
		waits = []string{s.Failure.Error()}
	case p.Stage == Look:
		p, waits = p.look(s)
	case p.Stage == Snapshot:
		p.Snapshot = s.Snapshot
		p = p.turn(0)
	case !there || p.skips(h): // the former has been taken out of the cluster
		p = p.turn(p.At + 1)
	case p.Stage == Drain:
		if waits = slices.Concat(p.blockers(s), s.Staying); len(waits) == 0 {
			p.Stage = Install
		}
	case p.Stage == Settle:
		// The way back must not wait for nodes that the new version has made unwell.
		if waits = s.Peers; !p.Back {
			waits = slices.Concat(s.Peers, s.Nodes)
		}
		if len(waits) == 0 && (p.Back || s.Well >= settled) {
			p = p.turn(p.At + 1)
		}
	case r.Order != p.orderID():
		if waits = p.blockers(s); len(waits) == 0 {
			waits = []string{silent(h)}
		} else if p.Then == "pause" {
			p = p.heed()
		}
	case r.Failed != "":
		p.Stopped = []string{h.String() + ": " + r.Failed}
	case p.Stage == Install && p.Reboot && (!p.Back || len(r.Before) > 0):
		p.Stage = Reboot
	default:
		p.Stage = Settle
	}
	// Checked at every step, so that an order which a host has not taken yet is withdrawn when another peer fails.
	if s.Failure == nil {
		p.Held = p.Runs() && p.disrupts() && len(p.blockers(s)) > 0
	}
	if len(waits) > 0 && s.Waited > patience[p.Stage] {
		p.Stopped = append([]string{fmt.Sprintf("the stage %q has not ended within %s", p.Stage, patience[p.Stage])}, waits...)
	}
	if n := len(p.Stopped); n > mostTold {
		p.Stopped = append(p.Stopped[:mostTold:mostTold], fmt.Sprintf("and %d more", n-mostTold))
	}
	if p.Stopped != nil && p.Then != "" {
		p = p.heed()
	}
	return p, waits
}

func silent(h Host) string {
	return fmt.Sprintf("%s has not answered yet: see `journalctl -u %s-upkeep` there", h, h.Role.daemon())
}

// look ends when all hosts have answered, so that one look tells of all that is wrong.
func (p Plan) look(s Seen) (_ Plan, waits []string) {
	stops := slices.Concat(s.Obstacles, s.Peers, s.Nodes)
	var hosts []Host
	warnings := s.Warnings[:min(len(s.Warnings), mostTold)]
	notes := slices.Clone(warnings)
	oneWay := 0
	for _, h := range p.Hosts {
		switch r, there := s.Reports[h.String()]; {
		case !there || p.skips(h):
		case r.Installed == nil:
			stops = append(stops, h.String()+" takes no orders, as the first release does not: upgrade it by hand, once")
		case r.Order != p.orderID():
			waits = append(waits, silent(h))
		case r.Failed != "" && r.Problem != "":
			stops = append(stops, h.String()+": "+r.Problem+"\n"+r.Failed)
		case r.Failed != "":
			stops = append(stops, h.String()+": "+r.Failed)
		case len(r.Before)+len(r.OneWay) > 0:
			if hosts = append(hosts, Host{h.Role, h.Name, r.Before}); len(r.OneWay) == 0 {
				continue
			}
			if oneWay++; oneWay <= mostTold {
				notes = append(notes, fmt.Sprintf("`back` would not undo this on %s, being new there or without its earlier version in the supply: %s", h, strings.Join(r.OneWay, ", ")))
			}
		}
	}
	if oneWay > mostTold {
		notes = append(notes, fmt.Sprintf("`back` would not undo all of it on %d more hosts", oneWay-mostTold))
	}
	if len(waits) == 0 {
		stops = append(Plan{Hosts: hosts}.tooLarge(), stops...) // of many, only the first are told
	}
	switch unwell := slices.Concat(s.Peers, s.Nodes); {
	case len(unwell) > 0 && s.Waited < passing:
		return p, unwell
	case len(waits) > 0 && len(unwell) == 0: // one that is unwell may never answer
		return p, waits
	case len(stops) > 0:
		p.Stopped, p.Notes = stops, slices.Concat(p.Notes, warnings)
	case p.Check || len(hosts) == 0:
		p.Hosts, p.Stage, p.Notes = hosts, Done, append(slices.Clone(p.Notes), notes...)
	default:
		p.Hosts, p.Stage, p.Notes = hosts, Snapshot, append(slices.Clone(p.Notes), notes...)
	}
	return p, nil
}

// turn begins that of a host, unless the operator wants something else.
func (p Plan) turn(at int) Plan {
	switch p.At, p.Try, p.Held = at, 0, false; {
	case at >= len(p.Hosts):
		p.Stage = Done
	case p.Drain && p.Hosts[at].Role == Node, p.Then == "back": // which is before anything has happened to it
		p.Stage = Drain
	default:
		p.Stage, p.Held = Install, true
	}
	if p.Then != "" {
		return p.heed()
	}
	return p
}

// heed does what the operator wants, now that no host is in the middle of something.
func (p Plan) heed() Plan {
	then := p.Then
	switch p.Then = ""; {
	case then == "back":
		return p.reversed()
	case p.Runs():
		p.Stopped = []string{"an operator has paused it"}
	}
	return p
}

// reversed takes back the hosts that may have been touched, the last one first.
func (p Plan) reversed() Plan {
	touched := min(p.At+1, len(p.Hosts))
	switch p.Stage {
	case Look, Snapshot:
		touched = 0
	case Drain:
		touched = p.At
	}
	p.Hosts = slices.DeleteFunc(slices.Clone(p.Hosts[:touched]), func(h Host) bool { return len(h.Before) == 0 })
	slices.Reverse(p.Hosts)
	p.ID, p.Back, p.Stopped, p.Notes = p.ID+"-back", true, nil, nil
	return p.turn(0)
}

var errNone = errors.New("no upgrade is under way")

// Command is the plan after an operator's word: resume, pause, back or cancel.
func Command(p Plan, word string) (Plan, error) {
	switch {
	case word == "back" && (p.ID == "" || p.Check || p.Back && !p.Open() || p.Stage == Look && !p.Open()):
		return p, errors.New("there is no upgrade to go back from")
	case word == "back" && p.OneWay != "" && p.Stage != Look && p.Stage != Snapshot:
		return p, errors.New(p.OneWay)
	case word == "back" && !p.Back && p.Runs():
		p.Then = word
	case word == "back" && !p.Back:
		p = p.reversed()
	case !p.Open():
		return p, errNone
	case word == "resume" || word == "back":
		if p.Then = ""; p.Stopped != nil {
			p.Stopped, p.Try, p.Held = nil, p.Try+1, p.disrupts()
		}
	case word == "pause" && p.Runs():
		p.Then = word
	case word == "pause":
	case word == "cancel" && p.Runs():
		return p, errors.New("it is running: `controld upgrade pause` first")
	case word == "cancel": // back still knows whom it has touched
		if p.Stage == Snapshot {
			p.Hosts = nil
		}
		p.Hosts, p.Stage, p.Stopped, p.Held = p.Hosts[:min(p.At+1, len(p.Hosts))], Done, nil, false
		p.Notes = append(slices.Clone(p.Notes), CancelledNote)
	default:
		return p, fmt.Errorf("%q is not something to do with an upgrade", word)
	}
	return p, nil
}

// CancelledNote is among the Notes of a plan that was cancelled.
const CancelledNote = "an operator has cancelled it: not all hosts have had their turn"
