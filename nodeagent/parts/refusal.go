package parts

// Refusal is an error of Prepare for which waiting is of no use. The pod fails for Reason, so that whoever made it makes
// another one, for which a node is selected anew.
type Refusal struct {
	Reason string
	Err    error
}

func (r *Refusal) Error() string { return r.Err.Error() }
func (r *Refusal) Unwrap() error { return r.Err }
