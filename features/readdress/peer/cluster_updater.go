package peer

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	progressKey = "/tripod/readdress"
	// maxRetryInterval is the longest pause between two attempts to reach the remaining nodes.
	maxRetryInterval = 30 * time.Second
	// objectsTimeout keeps an admission webhook that is down from delaying the nodes on which it runs.
	objectsTimeout  = 20 * time.Second
	nodeConcurrency = 256
	// maxNodeProblems bounds the size of the progress record.
	maxNodeProblems = 20
)

// progress is the leader's record in the store.
type progress struct {
	Version int `json:"version"`
	// NodesListed holds the IDs of the moves for which the nodes were added to Nodes. A move changes no object before it
	// is listed here.
	NodesListed []string `json:"nodesListed,omitempty"`
	// Nodes holds the nodes that are not done, by name.
	Nodes map[string]nodeProgress `json:"nodes,omitempty"`
	// ObjectsUpdated holds the IDs of the moves that were applied to the API objects.
	ObjectsUpdated []string `json:"objectsUpdated,omitempty"`
	ObjectsProblem string   `json:"objectsProblem,omitempty"`
}

type nodeProgress struct {
	transition
	State   readdressapi.AddressState `json:"state"`
	Problem string                    `json:"problem,omitempty"`
}

func readProgress(store records.Store) (p progress, version records.Version, err error) {
	if version, err = store.Get(progressKey, &p); err == nil && p.Version > formatVersion {
		err = fmt.Errorf("%s has format version %d, which needs a later release", progressKey, p.Version)
	}
	return p, version, err
}

// ClusterUpdater is the leader's task that applies moves to the nodes and the API objects. All fields are required.
type ClusterUpdater struct {
	State   *State
	Raft    Raft
	APIPort int
	Records records.Store
	// Nodes returns the cached Nodes, or false if the cache has not synced.
	Nodes func() ([]*corev1.Node, bool)
	// API returns a client, or an error while the API is not ready.
	API    func() (dynamic.Interface, error)
	Target hostclient.TargetFunc
	Log    *slog.Logger
}

// Run works on the moves that this peer and a majority have applied, until ctx ends. It is idle once they are complete.
func (u *ClusterUpdater) Run(ctx context.Context) error {
	var last progress
	for lastChange := time.Now(); ctx.Err() == nil; {
		stored, changed := u.State.watch()
		moves, remaining := stored.applied(), false
		if len(moves) > 0 {
			p, err := u.reconcile(ctx, moves)
			if err != nil && ctx.Err() == nil {
				u.Log.Warn("cannot record the progress of the address change; retrying", "error", err)
			}
			if !reflect.DeepEqual(p, last) {
				last, lastChange = p, time.Now()
			}
			remaining = err != nil || len(p.Nodes) > 0 || len(except(moves, p.ObjectsUpdated)) > 0
		}
		pause(ctx, changed, retryInterval(time.Since(lastChange)), remaining)
	}
	return nil
}

// retryInterval grows with the time for which nothing has changed, because a node may stay off for months.
func retryInterval(unchanged time.Duration) time.Duration {
	return min(checkInterval+unchanged/20, maxRetryInterval)
}

// reconcile makes one attempt at the remaining work. It returns an empty record while the API is not ready.
func (u *ClusterUpdater) reconcile(ctx context.Context, moves []move) (progress, error) {
	cached, synced := u.Nodes()
	client, apiErr := u.API()
	before, version, err := readProgress(u.Records)
	if err != nil || apiErr != nil || !synced {
		return progress{}, err
	}
	if len(except(moves, before.ObjectsUpdated)) > 0 {
		if moves = movesOfMajority(moves, u.State.exchangeWithAll(ctx, u.Raft, u.Raft.Members(), nil)); len(moves) == 0 {
			return before, nil
		}
	}
	if before.listsMoveAfter(moves[len(moves)-1], u.State.get().History.Moves) {
		return before, nil // A node would count as done without having received the later move.
	}
	nodes := hostclient.Nodes(cached)
	next := progress{Version: formatVersion, NodesListed: withIDs(before.NodesListed, moves), ObjectsUpdated: withIDs(before.ObjectsUpdated, before.skippedMoves(moves))}
	pending := listNodes(before.Nodes, nodes, except(moves, before.NodesListed))
	var updatingNodes sync.WaitGroup
	updatingNodes.Go(func() { next.Nodes = u.updateNodes(ctx, nodes, pending, moves) })
	// Each move is recorded before the next one starts, because a sequence of mappings is not idempotent.
	if outstanding := except(moves, next.ObjectsUpdated); len(outstanding) > 0 && slices.Contains(before.NodesListed, outstanding[0].ID) {
		objectsCtx, cancel := context.WithTimeout(ctx, objectsTimeout)
		defer cancel()
		if _, err := updateObjects(objectsCtx, client, outstanding[0].Mapping, false); err != nil {
			next.ObjectsProblem = fmt.Sprintf("%.500s", err)
		} else {
			next.ObjectsUpdated = withIDs(next.ObjectsUpdated, outstanding[:1])
		}
	}
	updatingNodes.Wait()
	if reflect.DeepEqual(before, next) {
		return next, nil
	}
	return next, u.Records.Write(ctx, map[string]any{progressKey: next}, version)
}

// listsMoveAfter reports whether the nodes were listed for a move that follows last among the known moves.
func (p progress) listsMoveAfter(last move, known []move) bool {
	later := known[slices.Index(idsOf(known), last.ID)+1:]
	return slices.ContainsFunc(later, func(m move) bool { return slices.Contains(p.NodesListed, m.ID) })
}

// skippedMoves returns the moves that must not be applied to the objects: those that are cancelled, and the cancellations
// of those that have changed no object. The objects would otherwise pass through a network that no host has.
func (p progress) skippedMoves(moves []move) (skipped []move) {
	for _, m := range moves {
		cancelled, isCancellation := strings.CutSuffix(m.ID, cancelSuffix)
		untouched := isCancellation && !slices.Contains(p.NodesListed, cancelled)
		if untouched || slices.Contains(idsOf(moves), m.cancellationID()) {
			skipped = append(skipped, m)
		}
	}
	return skipped
}

// listNodes adds every node to pending for each of the moves.
func listNodes(pending map[string]nodeProgress, nodes []hostclient.Host, moves []move) map[string]nodeProgress {
	listed := map[string]nodeProgress{}
	maps.Copy(listed, pending)
	for _, m := range moves {
		for _, node := range nodes {
			// A mapping may name the node's registered address, or the address that an earlier move has assigned to it.
			target := m.Mapping.Translate(node.Address)
			if target == node.Address {
				target = m.Mapping.Translate(cmp.Or(listed[node.Name].To, node.Address))
			}
			listed[node.Name] = nodeProgress{transition: transition{From: node.Address, To: target}}
		}
	}
	return listed
}

// updateNodes sends the addresses to the pending nodes, and returns those that are still not done, or nil.
func (u *ClusterUpdater) updateNodes(ctx context.Context, nodes []hostclient.Host, pending map[string]nodeProgress, moves []move) map[string]nodeProgress {
	update := addressmap.NodeUpdate{Peers: u.apiServers(moves), Mappings: mappingsOf(moves)}
	nodes = slices.DeleteFunc(nodes, func(node hostclient.Host) bool { return pending[node.Name].To == "" })
	results := hostclient.FanOut(ctx, nodes, hostclient.Limits{Concurrency: nodeConcurrency}, func(ctx context.Context, node hostclient.Host) (reply addressmap.NodeReply, err error) {
		for _, node.Address = range slices.Compact([]string{pending[node.Name].To, node.Address}) {
			attempt, cancel := context.WithTimeout(ctx, requestTimeout)
			reply, err = hostapi.Call(attempt, u.Target(node), addressmap.NodeRoute, update)
			cancel()
			if err == nil || nodeProblem(err) != "" {
				break
			}
		}
		return reply, err
	})
	remaining, problems := map[string]nodeProgress{}, 0
	for _, r := range results {
		node := pending[r.Host.Name]
		node.State, node.Problem = nodeState(node.transition, r.Host.Address, r.Value, r.Err), ""
		if problem := nodeProblem(r.Err); problem != "" && node.State != readdressapi.AddressDone && problems < maxNodeProblems {
			node.Problem = problem
			problems++
		}
		if node.State != readdressapi.AddressDone {
			remaining[r.Host.Name] = node
		}
	}
	if len(remaining) == 0 {
		return nil
	}
	return remaining
}

// nodeProblem describes a failed request, unless the node merely did not answer.
func nodeProblem(err error) string {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "its serving certificate has expired: check the clocks, or run `noded join --force TOKEN@HOST` on it"
	}
	if err == nil || errors.Is(err, hostapi.ErrUnreachable) {
		return ""
	}
	return fmt.Sprintf("%.300s", err)
}

// nodeState interprets a node's response. registered is the address in its Node object.
func nodeState(t transition, registered string, reply addressmap.NodeReply, err error) readdressapi.AddressState {
	arrived := !t.changes() || registered != t.From
	switch {
	case errors.Is(err, hostapi.ErrUnreachable):
		return readdressapi.AddressUnreachable
	case errors.Is(err, hostapi.ErrUnsupported) && arrived: // It learns the peers' addresses from the API.
		return readdressapi.AddressDone
	case err != nil || reply.Restarting || reply.Address != registered:
		return readdressapi.AddressUpdating
	case !arrived:
		return readdressapi.AddressPending
	}
	return readdressapi.AddressDone
}

// apiServers returns the peers' API addresses after the moves, which the Raft configuration may not have yet.
func (u *ClusterUpdater) apiServers(moves []move) (servers []netip.AddrPort) {
	for _, host := range hostclient.Peers(u.Raft.Members(), 0, u.APIPort) {
		for _, m := range moves {
			if t := m.Peers[host.ID]; t.From == host.Address {
				host.Address = t.To
			}
		}
		if address, err := netip.ParseAddr(host.Address); err == nil {
			servers = append(servers, netip.AddrPortFrom(address, uint16(host.Port)))
		}
	}
	return servers
}

// withIDs adds the IDs of moves to ids. It keeps the others, because an earlier leader may have applied more moves.
func withIDs(ids []string, moves []move) []string {
	ids = slices.Concat(ids, idsOf(except(moves, ids)))
	return ids[max(0, len(ids)-2*maxMoves):]
}
