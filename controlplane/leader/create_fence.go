package leader

import (
	"slices"

	utilversion "k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/raftfsm"
)

// allRun reports whether every member has announced the given version. Only then is it known that all API servers fence
// creates as this one does, because release 0.2.0 does not. Members that are unreachable or do not vote count too, since
// they can have requests in flight.
func allRun(version string, members []raftfsm.Member) bool {
	if _, err := utilversion.ParseSemantic(version); err != nil && len(members) > 1 {
		return false // A plain go build has the version "dev", whatever its commit.
	}
	return len(members) > 0 && !slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.Version != version })
}
