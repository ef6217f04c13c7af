package node

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestMetrics_DiskPressure(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.Told(&v1.Node{Status: v1.NodeStatus{Conditions: []v1.NodeCondition{{Type: v1.NodeDiskPressure, Status: v1.ConditionTrue}, {Type: v1.NodeMemoryPressure, Status: v1.ConditionFalse}}}})
	want := `# HELP noded_pressure 1 while the node reports this pressure condition.
# TYPE noded_pressure gauge
noded_pressure{condition="DiskPressure"} 1
noded_pressure{condition="MemoryPressure"} 0
noded_pressure{condition="PIDPressure"} 0
`
	if err := testutil.CollectAndCompare(m.Metrics(), strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}
