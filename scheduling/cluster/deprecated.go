package cluster

import "cmp"

// ForScore returns r with kube-scheduler's default amounts in place of a zero CPU or memory request.
//
// Deprecated: Use the field ForScore of [Pod], which applies the defaults to each container, as kube-scheduler does.
func (r Resources) ForScore() Resources {
	defaults := Of(unasked)
	r.MilliCPU, r.Memory = cmp.Or(r.MilliCPU, defaults.MilliCPU), cmp.Or(r.Memory, defaults.Memory)
	return r
}
