package testbed

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// Timeout is the default limit of a wait. It is below the five minutes after which the pods of a lost node move without
// fencing.
const Timeout = 4 * time.Minute

// specWaitLimit holds Spec.WaitLimit. A process has one testbed at a time.
var specWaitLimit atomic.Int64

func waitLimit() time.Duration { return cmp.Or(time.Duration(specWaitLimit.Load()), Timeout) }

// Await calls check once a second until it returns nil.
func Await(t testing.TB, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, waitLimit(), what, check, poll.Every(time.Second))
}

// Await repeats Try until it succeeds, and returns the output.
func (h Host) Await(t testing.TB, script string, texts ...string) (out string) {
	t.Helper()
	Await(t, "the command succeeds", func() (err error) {
		out, err = h.Try(script, texts...)
		return err
	})
	return out
}

// AwaitEqual repeats Try until the output is exactly want.
func (h Host) AwaitEqual(t testing.TB, script, want string) {
	t.Helper()
	Await(t, script, func() error {
		got, err := h.Try(script)
		if err == nil && got != want {
			err = fmt.Errorf("%s: got %q, want %q", h, got, want)
		}
		return err
	})
}

// AwaitOff waits until the host has powered itself off, and removes its network stack.
func (h Host) AwaitOff(t testing.TB) {
	t.Helper()
	poll.Until(t, waitLimit(), h.Name()+" is off", func() bool { return !h.IsOn() }, poll.Every(time.Second))
	h.Kill(t)
}

// Status returns the output of `controld status`, even if that reports a problem.
func (h Host) Status() (peer.Status, error) { return h.bed.Cluster().Status(h.Number) }

// Leader waits until a peer knows the Raft leader, and returns the leader.
func (b *Testbed) Leader(t testing.TB) (leader Host) {
	t.Helper()
	Await(t, "the cluster has a leader", func() error {
		errs := []error{errors.New("no peer knows a leader")}
		for _, h := range b.Hosts() {
			status, err := h.Status()
			if named, found := b.HostNamed(status.Leader); found {
				leader = named
				return nil
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
	return leader
}

// CheckHealthy returns an error unless each peer of the Spec serves, reaches all peers as voters, and sees all nodes
// ready. It ignores health warnings.
func (b *Testbed) CheckHealthy() error {
	if b.spec.Peers == 0 {
		return errors.New("the testbed has no peers: use Cluster().CheckMembers for a cluster that the test has created")
	}
	return b.Cluster().CheckMembers(b.spec.Peers, b.spec.nodes())
}

// AwaitHealthy waits until CheckHealthy succeeds.
func (b *Testbed) AwaitHealthy(t testing.TB) {
	t.Helper()
	Await(t, "the cluster is healthy", b.CheckHealthy)
}

// AwaitNoWarnings waits until `controld status` exits with 0 on all peers.
func (b *Testbed) AwaitNoWarnings(t testing.TB) {
	t.Helper()
	Await(t, "no peer reports a problem", func() error {
		return InParallel(b.Peers(), func(h Host) error {
			_, err := h.Try("controld status")
			return err
		})
	})
}

// AwaitFencingState waits until all nodes are ready and in a state, as host 1 sees them. An armed node must have all
// its witnesses. guests names the workers that are not hosts of the testbed. It returns the lease IDs by node name.
func (b *Testbed) AwaitFencingState(t testing.TB, want fencingapi.FencingState, guests ...string) map[string]string {
	t.Helper()
	leases := map[string]string{}
	Await(t, "the fencing state is "+string(want), func() error {
		status, err := Decode[fencingapi.FencingStatus](b.Host(1), "controld fencing status -o json")
		if err != nil {
			return err
		}
		if nodes := b.spec.nodes() + len(guests); len(status.Nodes) != nodes {
			return fmt.Errorf("got %+v, want %d nodes", status, nodes)
		}
		for _, node := range status.Nodes {
			workers := b.spec.Workers + len(guests)
			witnesses := wantedWitnesses(b.spec.Peers, workers-1)
			if h, isHost := b.HostNamed(node.Name); isHost && h.Number <= b.spec.Peers {
				witnesses = wantedWitnesses(b.spec.Peers-1, workers)
			}
			lacksWitness := want == fencingapi.FencingArmed && (node.WitnessesChanging || len(node.Witnesses) != witnesses)
			if node.State != want || !node.Ready || lacksWitness {
				return fmt.Errorf("got %+v", node)
			}
			leases[node.Name] = node.Lease
		}
		return nil
	})
	return leases
}

// wantedWitnesses returns the number of a node's witnesses. If there are other workers, they are at least half of them.
func wantedWitnesses(otherPeers, otherWorkers int) int {
	if otherWorkers > 0 {
		otherPeers = min(otherPeers, otherWorkers)
	}
	return min(otherPeers+otherWorkers, fencing.MaxWitnesses)
}
