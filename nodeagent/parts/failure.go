package parts

// Failure is a retryable error of Prepare. The pod keeps waiting, and gets a warning event with Reason.
type Failure struct {
	Reason string
	Err    error
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }
