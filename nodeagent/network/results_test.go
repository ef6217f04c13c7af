package network

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCNIResultCache_CorruptFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	good := `{"kind":"cniCacheV1","containerId":"a","networkName":"tripod","result":{"cniVersion":"0.4.0"}}`
	files := map[string]string{"tripod-a-eth0": good, "tripod-b-eth0": "", "cni-loopback-b-lo": "\x00\x00\x00\x00", "tripod-c-eth0": good[:40]}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		write(name, text)
	}
	seen, removed, err := removeCorruptCNIResults(dir, nil)
	if err != nil || removed != 0 || len(seen) != 3 {
		t.Fatalf("first scan: got corrupt files %v, %d removed, error %v; want 3 corrupt, 0 removed", seen, removed, err)
	}
	write("tripod-c-eth0", good) // This write has now completed.
	write("tripod-d-eth0", "")   // This write is still in progress.
	seen, removed, err = removeCorruptCNIResults(dir, seen)
	if err != nil || removed != 2 || len(seen) != 1 {
		t.Errorf("second scan: got corrupt files %v, %d removed, error %v; want 1 corrupt, 2 removed", seen, removed, err)
	}
	for name, want := range map[string]bool{"tripod-a-eth0": true, "tripod-b-eth0": false, "cni-loopback-b-lo": false, "tripod-c-eth0": true, "tripod-d-eth0": true} {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("stat %s: got error %v, want exists: %v", name, err, want)
		}
	}
	if _, _, err := removeCorruptCNIResults(filepath.Join(dir, "none"), nil); err != nil {
		t.Error(err)
	}
}
