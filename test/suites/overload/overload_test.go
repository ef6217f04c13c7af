//go:build system

package overload

import (
	"context"
	"flag"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

var (
	nodeCount = flag.Int("nodes", 0, "the number of simulated nodes; 0 skips the test")
	phase     = flag.Duration("phase", 3*time.Minute, "the duration of each fault, at least 70s")
	peerCPUs  = flag.Float64("peer-cpus", 0.04, "the most CPUs that a starved peer gets")
)

const (
	recoveryTime = time.Minute
	gracePeriod  = 40 * time.Second
)

func TestMain(m *testing.M) {
	if flag.Parse(); *nodeCount == 0 {
		os.Exit(m.Run())
	}
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // Every informer of every node would log each failure.
	plane.Main(m, false)
}

func TestOverload_MarksOnlyDeadNodesAndRecovers(t *testing.T) {
	if *nodeCount == 0 {
		t.Skip("`make suite NAME=overload` runs this test")
	}
	c := startCluster(t, *nodeCount)
	t.Run("RefusedWrites", c.testRefusedWrites)
	t.Run("StarvedPeers", c.testStarvedPeers)
	for i := range c.plane.Peers() {
		_, err := c.plane.Usage(i) // It fails if the peer has exited.
		must(t, err)
	}
	t.Run("Failover", c.testFailover)
}

// refuseNodeWrites makes admission reject every write of a node until the test ends.
func (c *cluster) refuseNodeWrites(t *testing.T) {
	api, meta, all := c.admin.AdmissionregistrationV1(), metav1.ObjectMeta{GenerateName: "refuse-nodes-"}, []string{"*"}
	policy, err := api.ValidatingAdmissionPolicies().Create(t.Context(), &admissionv1.ValidatingAdmissionPolicy{ObjectMeta: meta, Spec: admissionv1.ValidatingAdmissionPolicySpec{
		MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: admissionv1.RuleWithOperations{
			Operations: []admissionv1.OperationType{admissionv1.OperationAll}, Rule: admissionv1.Rule{APIGroups: all, APIVersions: all, Resources: []string{"*/*"}},
		}}}},
		Validations: []admissionv1.Validation{{Expression: "!request.userInfo.username.startsWith('system:node:')"}},
	}}, metav1.CreateOptions{})
	must(t, err)
	binding, err := api.ValidatingAdmissionPolicyBindings().Create(t.Context(), &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: meta, Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
		PolicyName: policy.Name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
	}}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() {
		must(t, c.admin.AdmissionregistrationV1().ValidatingAdmissionPolicyBindings().Delete(context.Background(), binding.Name, metav1.DeleteOptions{}))
		c.awaitRenewals(t)
	})
}

// renewalsDuring returns the number of successful renewals in the next period d.
func (c *cluster) renewalsDuring(d time.Duration) (total int64) {
	for _, n := range c.nodes {
		n.renewals.Store(0)
	}
	<-time.After(d)
	for _, n := range c.nodes {
		total += n.renewals.Load()
	}
	return total
}

func (c *cluster) testRefusedWrites(t *testing.T) {
	c.refuseNodeWrites(t)
	<-time.After(*phase / 6)
	c.nodes[0].kill()
	if got := c.renewalsDuring(*phase * 5 / 6); got > 0 {
		t.Errorf("got %d renewals, want the policy to refuse all", got)
	}
	c.expectOnlyDeadNodesMarked(t)
}

// starvationCPUs returns half of what a peer normally uses, because a fixed share is enough for a peer on a fast machine.
func (c *cluster) starvationCPUs(t *testing.T) float64 {
	const period = 20 * time.Second
	used := func() (sum time.Duration) {
		for i := range c.plane.Peers() {
			usage, err := c.plane.Usage(i)
			must(t, err)
			sum += usage.CPU
		}
		return sum / time.Duration(c.plane.Peers())
	}
	before := used()
	<-time.After(period)
	usual := (used() - before).Seconds() / period.Seconds()
	t.Logf("a peer normally uses %.3f CPUs", usual)
	return min(*peerCPUs, usual/2)
}

func (c *cluster) testStarvedPeers(t *testing.T) {
	normal, cpus := c.writeLatency(t), c.starvationCPUs(t)
	c.takeHandshakes()
	ctx, cancel := context.WithTimeout(t.Context(), *phase)
	defer cancel()
	var throttles sync.WaitGroup
	for i := range c.plane.Peers() {
		throttles.Go(func() {
			if err := c.plane.API(i).Throttle(ctx, cpus); err != nil {
				t.Errorf("peer %d: %v", i, err)
			}
		})
	}
	<-time.After(*phase / 6)
	c.nodes[1].kill()
	renewals := c.renewalsDuring(*phase * 5 / 6)
	c.mu.Lock()
	found := c.marked.Has(c.nodes[1].name)
	c.mu.Unlock()
	throttles.Wait()
	total, most, _ := c.takeHandshakes()
	usual := int64(len(c.nodes)) * int64(*phase*5/6) / int64(gracePeriod/2)
	t.Logf("while starved: %d of the usual %d renewals; %d handshakes, at most %d of one node; dead node already marked: %v", renewals, usual, total, most, found)
	if renewals > usual*9/10 {
		t.Error("the peers were not overloaded: lower -peer-cpus")
	}

	<-time.After(recoveryTime)
	got := c.writeLatency(t)
	t.Logf("write latency: %s before the overload, and %s at %s after it", normal, got, recoveryTime)
	if limit := 2*normal + 50*time.Millisecond; got > limit {
		t.Errorf("got a write latency of %s, want at most %s", got, limit)
	}
	c.awaitRenewals(t)
	c.expectOnlyDeadNodesMarked(t)
}

// testFailover also refuses the Leases, so the new leader depends on the heartbeats that the remaining peers receive.
func (c *cluster) testFailover(t *testing.T) {
	leader := c.plane.Leader(t)
	c.admin = c.plane.ClientOf(t, (leader+1)%c.plane.Peers())
	c.refuseNodeWrites(t)
	c.takeHandshakes()
	c.plane.KillHost(leader)
	c.nodes[2].kill()
	<-time.After(gracePeriod + 30*time.Second)
	c.expectOnlyDeadNodesMarked(t)
	for _, n := range c.nodes {
		if !n.killed.Load() && n.peers.Current() == c.peerAddress(leader) {
			t.Errorf("%s still uses the killed peer", n.name)
		}
	}
	total, most, log := c.takeHandshakes(c.peerAddress(leader))
	t.Logf("%d handshakes with the remaining peers, at most %d of one node", total, most)
	if total == 0 || most > 2 {
		t.Errorf("got up to %d handshakes of one node, want 1 or 2; its log:\n%s", most, log)
	}
}
