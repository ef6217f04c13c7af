package nodeagent

import (
	"testing"

	v1 "k8s.io/api/core/v1"
)

// The Burstable cgroup's CPU shares are the sum of its active pods' allocations. The cgroup of all pods gets everything
// that is not reserved.
func TestQoSCgroups_FollowPodRequests(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	expectLimits := func(want string) {
		t.Helper()
		h.took()
		n.loop.qos.update()
		if got := h.took(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	expectLimits("all 2048/0/1024, burstable 2/0/0")
	a, b, g, e := podOf("a", "500m/-/-/-"), podOf("b", "250m/1/-/-", "250m/-/-/-"), podOf("g", "500m/500m/64Mi/64Mi"), podOf("e", "-/-/-/-")
	g.Status.QOSClass, e.Status.QOSClass = v1.PodQOSGuaranteed, v1.PodQOSBestEffort
	for _, p := range []*v1.Pod{a, b, g, e} {
		h.run(p)
		n.tell(p)
	}
	expectLimits("all 2048/0/1024, burstable 1024/0/0")
	n.tell(asks(a, "750m/-/-/-"))
	expectLimits("all 2048/0/1024, burstable 1280/0/0")
	n.workers.remove(b)
	expectLimits("all 2048/0/1024, burstable 768/0/0")
}
