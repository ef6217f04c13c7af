package operations

import "slices"

// Order is the order in which a Rollout restarts the peers.
type Order int

const (
	// LeaderLast moves the leadership and the virtual IP only once. The leader does not wait for an unhealthy peer, which
	// adopts the value when it starts or recovers.
	LeaderLast Order = iota
	// ByName makes a peer wait for all outdated peers whose names sort before its own, so it needs no report of a restart.
	ByName
)

// Progress is how far one peer is in a Rollout.
type Progress int

const (
	// UpToDate means that the peer needs no restart.
	UpToDate Progress = iota
	// Outdated means that the peer has yet to restart.
	Outdated
	// Restarting lasts from when the peer takes the disruption lock until it serves again.
	Restarting
)

// ProgressOf converts the two facts of a report.
func ProgressOf(outdated, restarting bool) Progress {
	switch {
	case restarting:
		return Restarting
	case outdated:
		return Outdated
	}
	return UpToDate
}

// RolloutPeer combines a peer's Raft status with its report.
type RolloutPeer struct {
	Name            string
	Progress        Progress
	Leader, Healthy bool
}

// HasTurn reports whether the named peer may ask for the disruption lock. Several peers can have their turn at once.
func (o Order) HasTurn(name string, peers []RolloutPeer) bool {
	leads := slices.ContainsFunc(peers, func(p RolloutPeer) bool { return p.Name == name && p.Leader })
	mustWaitFor := func(p RolloutPeer) bool {
		switch {
		case p.Name == name, p.Progress == UpToDate:
			return false
		case p.Progress == Restarting:
			return true
		case o == ByName:
			return p.Name < name
		}
		return leads && p.Healthy
	}
	return !slices.ContainsFunc(peers, mustWaitFor)
}
