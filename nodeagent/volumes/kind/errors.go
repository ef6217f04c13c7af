package kind

// NodeUnfitError means that this node has no capacity for a volume. The pod fails, so that its controller creates a
// replacement, which is scheduled again.
type NodeUnfitError struct {
	Reason string // the machine-readable reason for the pod's failure
	Err    error
}

func (u *NodeUnfitError) Error() string { return u.Err.Error() }

func (u *NodeUnfitError) Unwrap() error { return u.Err }
