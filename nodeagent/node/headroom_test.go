package node

import (
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes/fake"
)

func TestCheckHeadroom_RefusesOnlyANewShortage(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	free := func(percent float64) Thresholds { return Thresholds{"nodefs.available": {percent: percent}} }
	for _, c := range []struct {
		name       string
		left       uint64
		hard, soft Thresholds
		softBefore Thresholds
		refused    bool
	}{
		{name: "enough space", left: 40, hard: free(30)},
		{name: "a hard threshold", left: 40, hard: free(50), refused: true},
		{name: "a soft threshold", left: 40, soft: free(50), refused: true},
		{name: "short already", left: 5, hard: free(8)},
		{name: "a soft threshold above a crossed hard one", left: 4, hard: free(8), soft: free(50)},
		{name: "a hard threshold during a grace period", left: 40, softBefore: free(60), soft: free(60), hard: free(50), refused: true},
	} {
		setFreeDiskPercent(m, c.left)
		m.cfg.Eviction.Soft = c.softBefore
		if err := m.CheckHeadroom(Limits{Reserved: m.cfg.Reserved, Hard: c.hard, Soft: c.soft}, nil); (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "nodefs.available") {
			t.Errorf("%s: got %v, want a refusal: %v", c.name, err, c.refused)
		}
	}
}
