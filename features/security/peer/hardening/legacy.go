package hardening

import (
	"github.com/tripod-cluster/tripod/internal/records"
)

// legacyGuards excludes a concurrent restart of a peer of release 2203, which only marks its report and takes no lock.
func legacyGuards(peers []peerState) (guards []records.Version) {
	for _, p := range peers {
		guards = append(guards, p.reportVersion)
	}
	return guards
}
