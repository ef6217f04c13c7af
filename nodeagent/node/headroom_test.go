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
		refused    bool
	}{
		{name: "enough space", left: 40, hard: free(30)},
		{name: "a hard threshold", left: 40, hard: free(50), refused: true},
		{name: "a soft threshold", left: 40, soft: free(50), refused: true},
		{name: "short already", left: 5, hard: free(8)},
	} {
		setFreeDiskPercent(m, c.left)
		if err := m.CheckHeadroom(m.cfg.Reserved, c.hard, c.soft); (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "nodefs.available") {
			t.Errorf("%s: got %v, want a refusal: %v", c.name, err, c.refused)
		}
	}
}
