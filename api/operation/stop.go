package operation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Peer is the health of a member of the control plane.
type Peer struct {
	Name  string
	Voter bool
	// Problem follows the peer's name in a sentence, as "is unreachable" does. It is empty for a healthy peer.
	Problem string
}

// Stop is the way in which a peer stops.
type Stop int

const (
	// PowerOff may last indefinitely, so the other voters must have a quorum.
	PowerOff Stop = iota
	// Restart is like PowerOff, except with one or two voters. Those cannot restart without a short loss of the quorum, so
	// it is enough that the other voter is healthy.
	Restart
	// Install changes a host's packages. The same packages may be why another peer is unhealthy, so all must be healthy.
	Install
)

// CephDetectionTime is how long Ceph may still count on a daemon that has stopped: an OSD's heartbeat grace of 20 seconds,
// and the intervals of its heartbeats and reports.
const CephDetectionTime = 35 * time.Second

// ErrNoCephAnswer means that a call to Ceph has timed out or failed, as opposed to a refusal by Ceph.
var ErrNoCephAnswer = errors.New("there is no answer from Ceph")

// MayStop returns nil if the named host may stop, and otherwise the reason. The host's own health does not count, and it
// need not be among the peers.
func MayStop(host string, how Stop, peers []Peer) error {
	var voters, otherVoters, available int
	var problems []string
	for _, p := range peers {
		if p.Voter {
			voters++
		}
		if p.Name == host {
			continue
		}
		if p.Voter {
			otherVoters++
		}
		if p.Problem != "" {
			problems = append(problems, "peer "+p.Name+" "+p.Problem)
		} else if p.Voter {
			available++
		}
	}
	quorum := voters/2 + 1
	switch {
	case how == Install && len(problems) > 0:
		slices.Sort(problems)
		return errors.New(strings.Join(problems, ", "))
	case how == Install, available >= quorum, how == Restart && voters > 0 && available == otherVoters:
		return nil
	}
	return fmt.Errorf("without %s, %d of %d voting peers would be up, and a quorum needs %d", host, available, voters, quorum)
}
