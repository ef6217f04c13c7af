package nodeagent

import (
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/node"
)

func TestCheckHeadroom_RefusesLimitsThatThePodsExceed(t *testing.T) {
	h := newHost(t)
	n := agentOn(t, h, t.TempDir())
	n.startPods(h, podOf("a", "500m/-/-/-"), podOf("b", "500m/-/-/-"))
	h.mu.Lock()
	h.memory["b"] = 200 << 20 // The fake host has a task for each MiB.
	h.mu.Unlock()
	for _, c := range []struct {
		maxPods     int
		reservedCPU string
		podPIDs     int64
		want        string
	}{
		{2, "1", 210, ""},
		{1, "0", 0, "resource pods"},
		{110, "1100m", 0, "resource cpu"},
		{110, "0", 200, "pod ns/b"},
	} {
		err := n.CheckHeadroom(node.Limits{MaxPods: c.maxPods, Reserved: v1.ResourceList{v1.ResourceCPU: resource.MustParse(c.reservedCPU)}}, c.podPIDs)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
