package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Unfinished describes the open plan, if there is one.
func (k *Coordinator) Unfinished(ctx context.Context) ([]operation.Status, error) {
	p, err := k.Plan()
	if err != nil || !p.Open() {
		return nil, err
	}
	s := operation.Status{
		Kind: operation.Upgrade, State: operation.Stopped, Cancel: "controld upgrade cancel", SkippedNodes: p.Skip,
		Progress: fmt.Sprintf("%d of %d steps are done", p.At, len(p.Hosts)),
	}
	if p.Back {
		s.Progress = fmt.Sprintf("%d of %d steps are rolled back", p.At, len(p.Hosts))
	}
	if p.Runs() {
		s.State, s.Cancel, s.Steps = operation.Running, "controld upgrade pause; controld upgrade cancel", []string{p.hostStep()}
		if h, _ := p.Current(); h.Name != "" {
			s.Hosts = []string{h.Name}
		}
	}
	// A timeout or a pause stops the plan and ends its disruption lock, but does not stop apt on the host.
	if h, _ := p.Current(); !p.Runs() && p.mayStopPeerOn(h) && p.unreportedTask() != "" {
		var r upkeepapi.Report
		if _, err := k.Records.Get(hostReportsKeyPrefix+h.String(), &r); err != nil || r.Order != p.unreportedTask() {
			s.MayRestart = k.namesOf(ctx, h)
		}
	}
	return []operation.Status{s}, nil
}

// unreportedTask returns Unreported. A plan that was stored before 0.2.0 lacks that field after a timeout.
func (p Plan) unreportedTask() string {
	isTimeout := func(reason string) bool { return strings.HasPrefix(reason, timeoutPrefix(p.Stage)) }
	if p.Unreported == "" && p.stageIsDisruptive() && !p.Held && slices.ContainsFunc(p.Stopped, isTimeout) {
		return p.taskID()
	}
	return p.Unreported
}

// namesOf returns the name of a host and a node's addresses, because the peer on its host can have another name.
// While the nodes are unknown, any peer may be on a node's host.
func (k *Coordinator) namesOf(ctx context.Context, h Host) []string {
	_, nodes, _, err := k.Cluster.Kube()
	if err != nil && h.Role == Node {
		names := []string{h.Name}
		for _, peer := range k.Cluster.Peers(ctx) {
			names = append(names, peer.Name)
		}
		return names
	}
	for _, n := range nodes {
		if h.Role == Node && n.Name == h.Name {
			return append(memberFromNode(n).Addresses, h.Name)
		}
	}
	return []string{h.Name}
}

// hostStep identifies the turn of the current host, which lasts until the cluster is healthy again.
func (p Plan) hostStep() string { return fmt.Sprintf("%s-%d", p.ID, p.At) }

// mayStopPeerOn reports whether the present stage would affect a peer on the current host h.
func (p Plan) mayStopPeerOn(h Host) bool {
	restartsOnlyNoded := h.Role == Node && !p.System && !p.Reboot
	return p.stageIsDisruptive() && !restartsOnlyNoded
}

// peerOn returns the name of the peer that runs on a host, or "".
func (s Observation) peerOn(h Host) string {
	if h.Role == Peer {
		return h.Name
	}
	return s.PeerOfNode[h.Name]
}

// prepareLock adds the disruption lock to the write that replaces the stored plan with next, if next may stop a peer.
func (k *Coordinator) prepareLock(ctx context.Context, stored, next Plan, s Observation, values map[string]any) ([]records.Version, error) {
	h, _ := next.Current()
	if !next.mayStopPeerOn(h) || s.peerOn(h) == "" {
		return nil, nil
	}
	return k.Operations.PrepareLock(ctx, operations.Disruption{
		Kind: operation.Upgrade, Peer: s.peerOn(h), How: operation.Install, Step: next.hostStep(), Follows: stored.hostStep(),
	}, values)
}
