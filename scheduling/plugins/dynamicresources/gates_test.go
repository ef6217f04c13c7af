package dynamicresources

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func newGatedRig(gates plugin.Gates, claims ...*resourcev1.ResourceClaim) *rig {
	r := newRig(claims...)
	r.plugin = r.plugin.WithGates(gates)
	return r
}

func (r *rig) objects() *schedtest.Objects { return r.Objects.(*schedtest.Objects) }

func TestListAttributes_SelectorsAndConstraints(t *testing.T) {
	selecting := claimOf("selecting", exactly(1, func(r *resourcev1.ExactDeviceRequest) {
		r.Selectors = []resourcev1.DeviceSelector{{CEL: &resourcev1.CELDeviceSelector{Expression: `device.attributes["gpu.example.com"].numa.includes(3)`}}}
	}))
	matching, distinct := claimOf("matching", exactly(2)), claimOf("distinct", exactly(2))
	numa := resourcev1.FullyQualifiedName("gpu.example.com/numa")
	matching.Spec.Devices.Constraints = []resourcev1.DeviceConstraint{{MatchAttribute: &numa}}
	distinct.Spec.Devices.Constraints = []resourcev1.DeviceConstraint{{DistinctAttribute: &numa}}
	// The lists of node a overlap, and those of node c do not.
	lists := map[string][][]int64{"a": {{0, 1}, {1, 2}}, "b": {{2, 3}}, "c": {{0, 1}, {2, 4}}}

	for _, c := range []struct {
		claim   string
		enabled bool
		want    string
	}{
		{claim: "selecting", enabled: true, want: "b"},
		{claim: "matching", enabled: true, want: "a"},
		{claim: "distinct", enabled: true, want: "c"},
		{claim: "matching", enabled: false, want: ""},
	} {
		r := newGatedRig(plugin.Gates{ListTypeAttributes: c.enabled}, selecting, matching, distinct)
		for _, s := range r.objects().Slices {
			for i, list := range lists[s.Name] {
				s.Spec.Devices[i].Attributes["numa"] = resourcev1.DeviceAttribute{IntValues: list}
			}
		}
		if got := r.fits(schedtest.Pod("p", "", "", claiming(c.claim))); got != c.want {
			t.Errorf("claim %s with the gate set to %t: got the nodes %q, want %q", c.claim, c.enabled, got, c.want)
		}
	}
}

// reserve returns the reservation for the pod on the node.
func (r *rig) reserve(t *testing.T, pod *corev1.Pod, node string) *reservation {
	t.Helper()
	held, err := r.plugin.Reserve(cluster.NewPod(pod), r.Get(node), r)
	if err != nil {
		t.Fatal(err)
	}
	return held.(*reservation)
}

func TestSkipNodeOperations_NeedsGateAndDeclaredFeature(t *testing.T) {
	skipped := []resourcev1.SkipNodeOperation{resourcev1.SkipNodeOperationAll}
	claim, pod := claimOf("one", exactly(1)), schedtest.Pod("p", "", "", claiming("one"))
	r := newRig(claim)
	shared := slice("pool", "0")
	shared.Spec.NodeName, shared.Spec.AllNodes, shared.Spec.SkipNodeOperations = nil, new(true), skipped
	r.objects().Slices = []*resourcev1.ResourceSlice{shared}
	r.Get("b").Status.DeclaredFeatures = []string{"DRAOptionalNodeOperations"}
	ungated := r.reserve(t, pod, "a")
	if got := ungated.claims[0].result.Devices.Results[0].SkipNodeOperations; len(got) > 0 {
		t.Errorf("without the gate: got skipNodeOperations %v, want none", got)
	}
	ungated.Release()

	r.plugin = r.plugin.WithGates(plugin.Gates{OptionalNodeOperations: true})
	if got := r.fits(pod); got != "b" {
		t.Fatalf("new allocation: got the nodes %q, want b", got)
	}
	if r.plugin.Wakes()&plugin.NodeFeatures == 0 {
		t.Error("a node that declares the feature later does not wake the pod")
	}
	held := r.reserve(t, pod, "b")
	allocation := held.claims[0].result
	if got := allocation.Devices.Results[0].SkipNodeOperations; !slices.Equal(got, skipped) {
		t.Errorf("got skipNodeOperations %v, want %v", got, skipped)
	}

	held.Release()
	claim.Status.Allocation = allocation
	if got := r.fits(pod); got != "b" {
		t.Errorf("existing allocation: got the nodes %q, want b", got)
	}
}
