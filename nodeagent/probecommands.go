package nodeagent

import (
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/env"
)

// withExpandedProbes returns c with $(NAME) and $$ expanded in the commands of its exec probes. As with kubelet, only
// the literal values of the container's env count; a variable from valueFrom is empty.
func withExpandedProbes(c *v1.Container) *v1.Container {
	lookup := func(name string) (string, bool) {
		for _, e := range slices.Backward(c.Env) {
			if e.Name == name {
				return e.Value, true
			}
		}
		return "", false
	}
	out := *c
	for _, p := range []**v1.Probe{&out.StartupProbe, &out.LivenessProbe, &out.ReadinessProbe} {
		if *p != nil && (*p).Exec != nil && slices.ContainsFunc((*p).Exec.Command, func(s string) bool { return strings.Contains(s, "$") }) {
			*p = (*p).DeepCopy()
			(*p).Exec.Command = env.ExpandAll((*p).Exec.Command, lookup)
		}
	}
	return &out
}
