package network

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPlaceholderIPLeases_PreservePodLeases(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "10.0.0.2"), []byte("container\r\neth0"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		addrs  []string
		leases int
	}{{[]string{"10.0.0.2", "10.0.0.3", "fd00::3"}, 3}, {nil, 1}} {
		err := syncPlaceholderIPLeases(dir, c.addrs)
		if leases, _ := os.ReadDir(dir); err != nil || len(leases) != c.leases || leases[0].Name() != "10.0.0.2" {
			t.Errorf("withhold(%v): got leases %v, %v; want %d including the pod's", c.addrs, leases, err, c.leases)
		}
	}
}
