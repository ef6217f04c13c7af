package readiness

import "github.com/tripod-cluster/tripod/raftfsm"

// CanCommit reports whether a peer can help to commit writes, provided that it is a voter.
func CanCommit(p raftfsm.PeerStatus) bool { return p.Reachable && p.Behind == "" && !p.DiskFull }

// QuorumAllowsRestart reports whether the other voters keep a quorum while the named peer restarts. One or two voters
// always lose the quorum during a restart, so there it is enough that every other voter can commit.
func QuorumAllowsRestart(name string, peers []raftfsm.PeerStatus) bool {
	var voters, otherVoters, available int
	for _, p := range peers {
		if !p.Member.Voter {
			continue
		}
		voters++
		if p.Member.Name == name {
			continue
		}
		otherVoters++
		if CanCommit(p) {
			available++
		}
	}
	return available >= min(voters/2+1, otherVoters)
}
