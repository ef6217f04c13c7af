package leader

import (
	"slices"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// allRun reports whether every member has announced the given version. Only then is it known that all API servers fence
// creates as this one does, because release 0.2.0 does not. Members that are unreachable or do not vote count too, since
// they can have requests in flight.
func allRun(version string, members []raftfsm.Member) bool {
	return len(members) > 0 && !slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.Version != version })
}
