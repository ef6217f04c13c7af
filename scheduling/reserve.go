package scheduling

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// reserve takes what the pod needs beside room on the node. Its caller has the
// lock.
func (s *Scheduler) reserve(p *cluster.Pod, n *cluster.Node, prof *engine.Profile) ([]plugin.Reservation, error) {
	var held []plugin.Reservation
	for _, f := range prof.Filters {
		r, ok := f.(plugin.Reserver)
		if !ok {
			continue
		}
		x, err := r.Reserve(p, n, s.objects)
		if err != nil {
			releaseAll(held)
			return nil, err
		}
		if x != nil {
			held = append(held, x)
		}
	}
	return held, nil
}

// releaseAll ends reservations; its caller has the lock.
func releaseAll(held []plugin.Reservation) {
	for _, r := range held {
		r.Release()
	}
}

// commit makes the reservations so, and says whether the pod can be bound.
func (p *placer) commit(ctx context.Context, e *pending, held []plugin.Reservation) bool {
	for _, r := range held {
		if err := r.Commit(ctx, p.cfg.Client); err != nil {
			p.undo(e, held)
			p.giveUp(e, held)
			if ctx.Err() == nil {
				p.reportUnschedulable(ctx, e, corev1.PodReasonSchedulerError, err.Error())
			}
			return false
		}
	}
	return true
}

// undo takes back what was written for a pod that is certainly not bound.
func (p *placer) undo(e *pending, held []plugin.Reservation) {
	ctx, cancel := context.WithTimeout(p.writes, bindTimeout)
	defer cancel()
	for _, r := range held {
		if err := r.Undo(ctx, p.cfg.Client); err != nil {
			p.log.Warn("cannot undo a reservation; it stays until the pod is scheduled or deleted", "pod", e.pod.Namespace+"/"+e.pod.Name, "error", err)
		}
	}
}

// free gives up what keeps a pod from its place and nobody uses, if there is such;
// nil otherwise. Its caller has the lock, and calls what it returns without.
func (p *placer) free(pod *cluster.Pod, prof *engine.Profile) func(context.Context) {
	for _, f := range prof.Filters {
		x, ok := f.(plugin.Freer)
		if !ok {
			continue
		}
		if do := x.Free(pod, p.cluster.Nodes(), p.objects); do != nil {
			return func(ctx context.Context) {
				if err := do(ctx, p.cfg.Client); err != nil && ctx.Err() == nil {
					p.log.Warn("cannot release an unused resource that blocks the pod; retrying later", "pod", pod.Namespace+"/"+pod.Name, "error", err)
				}
			}
		}
	}
	return nil
}

// giveUp takes a placement back; the pod is tried again after a pause.
func (p *placer) giveUp(e *pending, held []plugin.Reservation) {
	p.metrics.failed(e, time.Now())
	p.mu.Lock()
	defer p.mu.Unlock()
	_, n := p.cluster.Lookup(e.pod.UID)
	p.cluster.Forget(e.pod.UID)
	releaseAll(held)
	p.queue.retry(e, time.Now())
	if n != nil {
		p.tell(plugin.Change{Kind: plugin.PodRemoved, Node: n, Pod: e.pod})
	}
	p.kick()
}
