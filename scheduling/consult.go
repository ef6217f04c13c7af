package scheduling

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/extender"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// askers are the extenders that are asked about the pod.
func (s *Scheduler) askers(p *corev1.Pod) []*extender.Extender {
	var out []*extender.Extender
	for _, x := range s.cfg.Profiles.Extenders {
		if x.Concerns(p) {
			out = append(out, x)
		}
	}
	return out
}

// verdicts are the nodes that extenders refuse to one pod: a filter for it alone.
type verdicts map[string]*plugin.Reason

// Name of the filter.
func (verdicts) Name() string { return extender.Name }

// Wakes: extenders tell of no change that would help, so any may.
func (verdicts) Wakes() plugin.Event { return plugin.AnyEvent }

// Prepare concerns the pod as soon as there is a verdict.
func (v verdicts) Prepare(*cluster.Pod, plugin.View) (*plugin.Check, *plugin.Reason) {
	if len(v) == 0 {
		return nil, nil
	}
	return &plugin.Check{Fits: func(n *cluster.Node) *plugin.Reason { return v[n.Name] }}, nil
}

// with is the profile for the pod that the verdicts are of.
func (v verdicts) with(prof *engine.Profile) *engine.Profile {
	out := *prof
	out.Filters, out.Alone = append(slices.Clip(prof.Filters), v), true
	return &out
}

// consult decides on a pod about which extenders are asked. Its caller has the
// lock, which is open while they are: the pod is placed only where it fits still.
func (p *placer) consult(ctx context.Context, e *pending) action {
	asked, refused := p.askers(e.pod.Pod), verdicts{}
	prof := refused.with(p.profiles[e.pod.Spec.SchedulerName])
	for {
		pod := e.pod // a change may bring another form of it while the lock is open
		fit, why := p.engine.Candidates(pod, prof)
		var free func(context.Context)
		var victims *engine.Victims
		var err error
		if len(fit) > 0 {
			p.open(func() { fit, err = p.rank(ctx, asked, pod.Pod, fit, refused) })
		} else if free = p.free(pod, prof); free == nil && prof.Preempts {
			p.metrics.preempts.Inc()
			victims, err = p.preemptAsking(ctx, asked, pod, prof, why)
		}
		switch {
		case p.queue.byUID[pod.UID] != e:
			return action{then: func() {}} // deleted meanwhile
		case err != nil:
			return p.failed(ctx, e, err)
		case why != nil:
			return p.refuse(ctx, e, prof, why, free, victims)
		}
		for _, c := range fit {
			if n := p.engine.Fits(e.pod, prof, c.Node.Name); n != nil {
				return p.take(ctx, e, prof, n)
			}
		}
		// All were refused, or taken by others: on with the next nodes.
	}
}

// open calls f without the lock.
func (p *placer) open(f func()) {
	p.mu.Unlock()
	defer p.mu.Lock()
	f()
}

// rank asks extenders which of the nodes they leave, best first, and notes those
// that they refuse.
func (p *placer) rank(ctx context.Context, asked []*extender.Extender, pod *corev1.Pod, fit []engine.Candidate, refused verdicts) ([]engine.Candidate, error) {
	nodes := make([]*corev1.Node, len(fit))
	for i, c := range fit {
		nodes[i] = c.Node
	}
	for _, x := range asked {
		if len(nodes) == 0 {
			return nil, nil
		}
		left, not, err := x.Filter(ctx, pod, nodes)
		if err != nil {
			if !x.Ignorable {
				return nil, err
			}
			p.log.Warn("ignoring a failed extender", "pod", pod.Namespace+"/"+pod.Name, "error", err)
			continue
		}
		nodes = left
		for node, why := range not {
			refused[node] = why
		}
	}
	fit = slices.DeleteFunc(fit, func(c engine.Candidate) bool { return refused[c.Node.Name] != nil })
	if len(fit) < 2 {
		return fit, nil
	}
	for _, x := range asked {
		more, err := x.Prioritize(ctx, pod, nodes)
		if err != nil {
			p.log.Warn("an extender's scores are missing", "pod", pod.Namespace+"/"+pod.Name, "error", err)
			continue
		}
		for i := range fit {
			fit[i].Score += more[fit[i].Node.Name]
		}
	}
	slices.SortStableFunc(fit, func(a, b engine.Candidate) int { return int(b.Score - a.Score) })
	return fit, nil
}

// preemptAsking is engine.Preempt for a pod about which extenders are asked: they
// may take nodes out and name other victims. Its caller has the lock, which is
// open while they are asked.
func (p *placer) preemptAsking(ctx context.Context, asked []*extender.Extender, pod *cluster.Pod, prof *engine.Profile, why *engine.Refusal) (*engine.Victims, error) {
	p.refreshBudgets()
	all := slices.Collect(p.engine.Preemptable(pod, prof, why))
	for _, x := range asked {
		if x.PreemptVerb == "" || len(all) == 0 {
			continue
		}
		thought := map[string]*extenderv1.Victims{}
		for _, v := range all {
			t := &extenderv1.Victims{NumPDBViolations: int64(v.Violations)}
			for _, q := range v.Pods {
				t.Pods = append(t.Pods, q.Whole())
			}
			thought[v.Node.Name] = t
		}
		var said map[string]*extenderv1.MetaVictims
		var err error
		p.open(func() { said, err = x.Preempt(ctx, pod.Pod, thought) })
		if err != nil {
			if !x.Ignorable {
				return nil, err
			}
			p.log.Warn("ignoring a failed extender", "pod", pod.Namespace+"/"+pod.Name, "error", err)
			said = metaVictims(thought) // The pods may have changed while the lock was released.
		}
		all = p.named(said)
	}
	all = slices.DeleteFunc(all, func(v *engine.Victims) bool { return !p.engine.Suffices(pod, prof, v) })
	if len(all) == 0 && why.Preemption == "" {
		why.Preemption = "extenders rejected every node on which preemption would help."
	}
	return engine.Mildest(slices.Values(all)), nil
}

func metaVictims(byNode map[string]*extenderv1.Victims) map[string]*extenderv1.MetaVictims {
	out := make(map[string]*extenderv1.MetaVictims, len(byNode))
	for node, victims := range byNode {
		meta := &extenderv1.MetaVictims{NumPDBViolations: victims.NumPDBViolations}
		for _, pod := range victims.Pods {
			meta.Pods = append(meta.Pods, &extenderv1.MetaPod{UID: string(pod.UID)})
		}
		out[node] = meta
	}
	return out
}

// named are the victims that an extender names, as far as they are still there.
func (p *placer) named(said map[string]*extenderv1.MetaVictims) []*engine.Victims {
	var out []*engine.Victims
	for node, m := range said {
		n := p.cluster.Get(node)
		if n == nil || m == nil {
			continue
		}
		v := &engine.Victims{Node: n, Violations: int(m.NumPDBViolations)}
		seen := map[string]bool{} // A pod can be taken off its node only once.
		for _, q := range m.Pods {
			if q == nil || seen[q.UID] {
				continue
			}
			seen[q.UID] = true
			if x, on := p.cluster.Lookup(types.UID(q.UID)); on == n {
				v.Pods = append(v.Pods, x)
			}
		}
		if len(v.Pods) > 0 {
			slices.SortFunc(v.Pods, func(a, b *cluster.Pod) int { return int(b.Priority) - int(a.Priority) })
			out = append(out, v)
		}
	}
	return out
}
