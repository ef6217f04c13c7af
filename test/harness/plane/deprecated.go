package plane

import "testing"

// Reign is the former name of LeaderAndTerm.
//
// Deprecated: Use [Plane.LeaderAndTerm].
func (p *Plane) Reign(t testing.TB) (i int, term uint64) { return p.LeaderAndTerm(t) }
