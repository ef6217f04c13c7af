package peer

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestUpdateFiles_FinishesThePoolEditThat020HasStored(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "controld.yaml")
	for name, text := range map[string]string{
		path:                                 "stateDir: " + dir + "\nloadBalancerAddresses: [192.0.2.200]\n",
		filepath.Join(dir, PendingEditsFile): `{"version": 1, "pool": ["192.0.2.200"], "poolMappings": [["192.0.2.0/24=198.51.100.0/24"]]}`,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before, err := peer.LoadConfig(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := UpdateFiles(before, path); err != nil {
		t.Fatal(err)
	}
	if after, err := peer.LoadConfig(path); err != nil || !slices.Equal(after.LoadBalancerAddresses, []string{"198.51.100.200"}) {
		t.Errorf("got %v and %v, want the new address", after.LoadBalancerAddresses, err)
	}
}
