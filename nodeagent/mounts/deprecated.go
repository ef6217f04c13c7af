package mounts

// ErrLate is the former name of ErrUnmountTimeout.
//
// Deprecated: Use [ErrUnmountTimeout].
var ErrLate = ErrUnmountTimeout

// Views is the former name of BindMountsOf.
//
// Deprecated: Use [BindMountsOf].
func Views(path string) ([]string, error) { return BindMountsOf(path) }
