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
	path, damaged := filepath.Join(dir, "controld.yaml"), filepath.Join(dir, "admin.kubeconfig")
	for name, text := range map[string]string{
		path:                                 "stateDir: " + dir + "\nloadBalancerAddresses: [192.0.2.101]\n",
		damaged:                              "{",
		filepath.Join(dir, PendingEditsFile): `{"version": 1, "pool": ["192.0.2.101"], "poolMappings": [["192.0.2.102=192.0.2.103"], ["192.0.2.101=192.0.2.102"]]}`,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // The damaged kubeconfig keeps the edits pending, and the second attempt must not map the pool again.
		before, err := peer.LoadConfig(path)
		if err != nil || UpdateFiles(before, path, damaged) == nil {
			t.Fatalf("got %v, want a valid configuration and an error for the kubeconfig", err)
		}
		if after, err := peer.LoadConfig(path); err != nil || !slices.Equal(after.LoadBalancerAddresses, []string{"192.0.2.102"}) {
			t.Fatalf("got %v and %v, want 192.0.2.102", after.LoadBalancerAddresses, err)
		}
	}
}
