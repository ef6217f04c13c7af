package raftfsm

// Aside is the former name of ArchivedState.
//
// Deprecated: Use [ArchivedState].
type Aside = ArchivedState

// ErrNoRival is the former name of ErrNoConflictingCluster.
//
// Deprecated: Use [ErrNoConflictingCluster].
var ErrNoRival = ErrNoConflictingCluster

// Rival is the former name of ConflictingCluster.
//
// Deprecated: Use [ConflictingCluster].
type Rival = ConflictingCluster

// Rivals is the former name of ConflictingClusters.
//
// Deprecated: Use [Node.ConflictingClusters].
func (n *Node) Rivals() []ConflictingCluster { return n.ConflictingClusters() }

// PutAside is the former name of ListArchivedStates.
//
// Deprecated: Use [ListArchivedStates].
func PutAside(dir string) ([]ArchivedState, error) { return ListArchivedStates(dir) }

// StepsBack is the former name of MustYield.
//
// Deprecated: Use [Node.MustYield].
func (n *Node) StepsBack() (yield, checked bool) { return n.MustYield() }
