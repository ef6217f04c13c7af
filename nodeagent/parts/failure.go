package parts

// Failure is an error of Prepare that names the reason of the pod's event. The pod waits,
// and it is tried again.
type Failure struct {
	Reason string
	Err    error
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }
