package node

import (
	"strings"
	"testing"
)

func TestThresholds(t *testing.T) {
	m, err := ParseThresholds(map[string]string{"nodefs.available": "1Gi", "imagefs.available": "2.5%", "imagefs.inodesFree": "100%", "pid.available": "0"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		signal    string
		left, all uint64
		short     bool
	}{
		{"nodefs.available", 1 << 30, 1 << 40, false}, {"nodefs.available", 1<<30 - 1, 1 << 30, true},
		{"imagefs.available", 25, 1000, false}, {"imagefs.available", 24, 1000, true},
		{"imagefs.inodesFree", 0, 1000, false}, {"pid.available", 0, 1000, false},
		{"nodefs.inodesFree", 49, 1000, true}, {"memory.available", 100 << 20, 1 << 40, false}, // the defaults
	} {
		if got := c.left < m.Left(c.signal, c.all); got != c.short {
			t.Errorf("%s with %d of %d left: short %v", c.signal, c.left, c.all, got)
		}
	}
	for name, bad := range map[string]string{"disk.available": "1Gi", "nodefs.available": "a lot", "imagefs.available": "101%", "memory.available": "-1", "pid.available": "x%"} {
		if _, err := ParseThresholds(map[string]string{name: bad}); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %s: %v", name, bad, err)
		}
	}
}
