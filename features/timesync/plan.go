package timesync

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// Mode says where a host gets its time.
type Mode string

// The modes of a host.
const (
	Disabled     Mode = "disabled" // by the operator
	NoSource     Mode = "none"
	External     Mode = "external" // another time daemon, or the machine on which the host is a container
	OwnSource    Mode = "own"      // a source in the operator's configuration of chrony
	FollowsPeers Mode = "peers"
)

// gracePeriod is how long a host's own source may be unusable before the host follows the peers, and how long a
// problem must last to be reported.
const gracePeriod = 5 * time.Minute

const (
	// refusalPeriod is how long a host ignores own sources that chrony has refused, unless their configuration changes.
	refusalPeriod = 24 * time.Hour
	// answersForSelection is one more than the samples that chrony needs to select a source.
	answersForSelection = 4
)

// observation is the state of a host's time services.
type observation struct {
	optedOut bool
	// externalSource is set if something other than chrony.service keeps the clock right.
	externalSource                 bool
	chronyInstalled, chronyRunning bool
	// externalUnsynchronized is set if another time daemon runs, but the kernel reports an unsynchronized clock.
	externalUnsynchronized bool
	// ownRefused is set if chrony recently selected none of the own sources, although they answered.
	ownRefused bool
	// localReference is set if chrony serves the host's clock without a source.
	localReference bool
	// peerSources are the sources that Tripod added to chrony, and ownSources are all others.
	peerSources, ownSources []source
}

// source is one of chrony's NTP servers or reference clocks.
type source struct {
	name                string
	reachable, selected bool
	answers             int  // to the last eight polls
	agrees              bool // with this host's clock, within a second
}

func anyReachable(sources []source) bool {
	return slices.ContainsFunc(sources, func(s source) bool { return s.reachable })
}

func anySelected(sources []source) bool {
	return slices.ContainsFunc(sources, func(s source) bool { return s.selected })
}

// ownSourceWorks also accepts a host that the operator has made a reference with chrony's "local" directive.
//
// Beside the authenticated peers, chrony refuses even a good source that disagrees with them. An answer is therefore enough
// to try a source without the peers.
func (o observation) ownSourceWorks(current Mode) bool {
	if current == FollowsPeers {
		return anyReachable(o.ownSources) && !o.ownRefused
	}
	return anyReachable(o.ownSources) && anySelected(o.ownSources) || o.localReference
}

// ownSourceHasSamples reports whether chrony has had the chance to select an own source.
func (o observation) ownSourceHasSamples() bool {
	return slices.ContainsFunc(o.ownSources, func(s source) bool { return s.reachable && s.answers >= answersForSelection })
}

// chooseMode returns the next mode of a host that has had no working source of its own for the time lostFor.
func chooseMode(o observation, current Mode, lostFor time.Duration) Mode {
	switch {
	case o.optedOut:
		return Disabled
	case o.externalSource:
		return External
	case !o.chronyInstalled:
		return NoSource
	case o.ownSourceWorks(current):
		return OwnSource
	case current == FollowsPeers:
		return FollowsPeers
	case lostFor < gracePeriod && (current == OwnSource || len(o.ownSources) > 0):
		return OwnSource
	case o.chronyRunning:
		return FollowsPeers
	}
	return NoSource
}

// diagnose returns the host's problem, if it has one. A peer that selects no source is the reference.
func diagnose(o observation, mode Mode, isPeer, peersAnswered bool) (health.Code, string) {
	switch {
	case mode == NoSource:
		return health.TimeNoSource, "the clock has no working time source, and chrony is not running"
	case mode == External && o.externalUnsynchronized:
		return health.TimeNoSource, "a time daemon other than chrony is running, but has not synchronized the clock"
	case mode != FollowsPeers:
	case !o.chronyRunning:
		return health.TimeSetupFailed, "the clock does not follow the peers, because chrony is not running"
	case o.ownRefused && anyReachable(o.ownSources):
		return health.TimeSourceRefused, "the configured time source answers, but chrony does not accept its time"
	case !peersAnswered && (!isPeer || len(o.peerSources) > 0): // An upgraded site may not have set up its peers yet.
		return health.TimeNoSource, "chrony has no time source, and no peer has answered on UDP port 123 and TCP port 4460"
	case len(o.peerSources) > 0 && !anyReachable(o.peerSources):
		return health.TimeNotSynchronized, "no peer answers the time requests of chrony"
	case !isPeer && !anySelected(o.peerSources):
		return health.TimeNotSynchronized, "chrony follows no peer, because the peers do not agree on the time"
	}
	return "", ""
}
