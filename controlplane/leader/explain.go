package leader

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/scheduling"
)

// Explain asks the scheduler or the responsible controller what an object is waiting for. It works only on the leader.
func (r *Runner) Explain(ctx context.Context, kind, namespace, name string) (peer.Why, error) {
	w := peer.Why{Kind: strings.ToLower(kind), Namespace: namespace, Name: name}
	r.mu.Lock()
	var m *controllers.Manager
	var s *scheduling.Scheduler
	if r.term != nil {
		m, s = r.term.controllerManager, r.term.scheduler
	}
	r.mu.Unlock()
	if m == nil {
		for _, member := range r.Raft.Status(ctx).Peers {
			if member.Member.ID == r.Raft.Status(ctx).Leader && member.Member.Name != r.Identity.Name {
				return w, fmt.Errorf("the controllers run on the leader: run this on %s", member.Member.Name)
			}
		}
		return w, errors.New("the controllers are not running yet: see `controld status`")
	}
	switch w.Kind {
	case "pod", "pods", "po":
		x, err := s.Explain(namespace, name)
		if err != nil {
			return w, err
		}
		w.By = "scheduler"
		for _, wait := range x.Waits {
			w.Waits = append(w.Waits, peer.WhyWait(wait))
		}
		if x.Node != "" {
			w.By = "node " + x.Node
		}
		more, err := m.ExplainPod(namespace, name)
		for _, wait := range more {
			w.Waits = append(w.Waits, peer.WhyWait(wait))
		}
		return w, err
	}
	by, waits, err := m.Explain(kind, namespace, name)
	if err != nil {
		return w, err
	}
	w.By = "controller " + by
	for _, wait := range waits {
		w.Waits = append(w.Waits, peer.WhyWait(wait))
	}
	return w, nil
}
