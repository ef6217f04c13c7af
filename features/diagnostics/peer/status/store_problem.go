package status

import (
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// storeProblem describes what keeps this peer's store from working normally, as a phrase that follows "waiting for". It
// returns "" if the store is healthy.
func storeProblem(s raftfsm.Status, stateDir string) string {
	switch {
	case s.Removed:
		return "nothing: this peer was removed from the cluster; `controld reset --yes` clears this host"
	case s.Behind != "":
		return fmt.Sprintf("a leader to bring it up to date: %s, so it cannot vote until then; start the other peers. If they have a leader and this persists, run `controld member remove` there, then `controld join --reset` here. If too few peers come back for a quorum, run `controld recover` on the peer with the newest data", s.Behind)
	case s.NoRoom:
		var full []string
		for _, p := range s.Peers {
			if p.DiskFull {
				full = append(full, p.Member.Name)
			}
		}
		return fmt.Sprintf("free disk space: the store is read-only because the disks of too many peers are full: free some space on %s", strings.Join(full, ", "))
	case s.DiskFull && s.IsLeader:
		return "free disk space: the store is read-only; free some space on the file system of " + stateDir
	}
	return ""
}
