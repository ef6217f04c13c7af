package parts

// Refusal is a permanent error of Prepare. The pod fails with Reason, so that its controller creates a replacement,
// which is scheduled again.
type Refusal struct {
	Reason string
	Err    error
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }
