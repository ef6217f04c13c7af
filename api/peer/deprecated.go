package peer

// Rival is the former name of ConflictingCluster.
//
// Deprecated: Use [ConflictingCluster].
type Rival = ConflictingCluster

// Grown is the former name of WithAddedFamily.
//
// Deprecated: Use [Cluster.WithAddedFamily].
func (c Cluster) Grown(o Cluster) Cluster { return c.WithAddedFamily(o) }

// Owned is the former name of WithOwnershipHint.
//
// Deprecated: Use [WithOwnershipHint].
func Owned(err error, stateDir string) error { return WithOwnershipHint(err, stateDir) }
