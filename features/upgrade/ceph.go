package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/records"
)

// cephQueryInterval is the pause between two queries for one host, each of which starts several processes.
const cephQueryInterval = 5 * time.Second

// Ceph is the cluster's connection to Ceph.
type Ceph interface {
	// CheckUnused returns an error if the cluster is connected, and the version of the connection.
	CheckUnused() (records.Version, error)
	// RunsDaemons reports whether a node's host has Ceph daemons. It does not call Ceph.
	RunsDaemons(node string) bool
	// Refusals returns, by name, why Ceph needs the hosts of some of the nodes.
	Refusals(ctx context.Context, nodes []string) map[string]error
}

// cephAnswer is Ceph's answer for one host.
type cephAnswer struct {
	host        string // as Host.String
	runsDaemons bool
	refusal     error
}

// mustAskCeph reports whether the plan can stop Ceph's daemons. New packages of Tripod and a drain leave them running.
func (k *Coordinator) mustAskCeph(p Plan) bool {
	if k.Ceph == nil || !p.System && !p.Reboot {
		return false
	}
	_, inUse := k.Ceph.CheckUnused()
	return inUse != nil
}

// nodeOn returns the name of the node that runs on a host. For a peer without a node, it returns the peer's name.
func (s Observation) nodeOn(h Host) string {
	for node, peer := range s.PeerOfNode {
		if h.Role == Peer && peer == h.Name {
			return node
		}
	}
	return h.Name
}

// cephRefusals lets a rollback proceed without an answer, because the upgrade may have broken Ceph.
func (k *Coordinator) cephRefusals(ctx context.Context, p Plan, nodes []string) map[string]error {
	refusals := k.Ceph.Refusals(ctx, nodes)
	maps.DeleteFunc(refusals, func(_ string, err error) bool { return p.Back && errors.Is(err, operation.ErrNoCephAnswer) })
	return refusals
}

// askCeph returns the answer for the current host.
func (k *Coordinator) askCeph(ctx context.Context, p Plan, s Observation, members []Member, t *stageState) cephAnswer {
	h, ok := p.Current()
	if !ok || !s.mustAskCeph {
		return cephAnswer{}
	}
	node := s.nodeOn(h)
	answer := cephAnswer{host: h.String(), runsDaemons: k.Ceph.RunsDaemons(node)}
	// Ceph's reaction to a reboot that has begun must not look like a reason to withdraw it.
	rebooting := p.Stage == Reboot && !p.Held && slices.ContainsFunc(members, func(m Member) bool { return m.Unwell != "" && s.nodeOn(m.Host) == node })
	if !answer.runsDaemons || p.Stage == Settle || p.skipsHost(h) || rebooting {
		return answer
	}
	if time.Since(t.cephAskedAt) >= cephQueryInterval {
		t.cephRefusal = k.cephRefusals(ctx, p, []string{node})[node]
		t.cephAskedAt = time.Now()
	}
	answer.refusal = t.cephRefusal
	return answer
}

// cephWaits says why Ceph keeps the current host from being drained, upgraded or rebooted.
func (p Plan) cephWaits(s Observation) []string {
	switch h, ok := p.Current(); {
	case !ok || !s.mustAskCeph:
	case s.ceph.host != h.String(): // The plan has just moved on to this host.
		return []string{fmt.Sprintf("%s waits for Ceph's answer", h)}
	case s.ceph.refusal != nil:
		return []string{fmt.Sprintf("%v: %s waits until Ceph has recovered (see `controld storage`), or until you --skip its node", s.ceph.refusal, h)}
	}
	return nil
}

// cephSettleWaits delays the question about the next host until Ceph's answer reflects what has happened to this one.
func cephSettleWaits(s Observation) []string {
	if s.ceph.runsDaemons && s.Waited < operation.CephDetectionTime {
		return []string{fmt.Sprintf("Ceph gets %v to detect whether its daemons on %s are running", operation.CephDetectionTime, s.ceph.host)}
	}
	return nil
}

// checkCeph is the preflight check of the hosts with Ceph daemons.
func (k *Coordinator) checkCeph(ctx context.Context, p Plan, s Observation) (problems health.Report) {
	if !s.mustAskCeph {
		return nil
	}
	nodes := map[string]bool{}
	for _, h := range p.Hosts {
		if !p.skipsHost(h) {
			nodes[s.nodeOn(h)] = true
		}
	}
	refusals := k.cephRefusals(ctx, p, slices.Collect(maps.Keys(nodes)))
	for _, node := range slices.Sorted(maps.Keys(refusals)) {
		problems = append(problems, health.CheckHosts.Fail(refusals[node].Error(), "see `controld storage`, and try again when Ceph has recovered; if Ceph has no redundancy, --skip the node and upgrade it by hand"))
	}
	return problems
}
