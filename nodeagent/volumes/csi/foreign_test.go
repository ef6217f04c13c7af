package csi

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// A kubelet may be running on the host, or may have left volumes mounted. noded must not tear them down.
func TestRelease_IgnoresKubeletVolumes(t *testing.T) {
	r := newFixture(t)
	v := r.newPodVolume("a", "v")
	at := r.mustMountVolume(v).Path
	r.writeTestData(at + "/file")
	records := map[string][]byte{filepath.Join(r.podRecordDir(newVolume(v)), recordFile): nil, filepath.Join(r.stagingRecordDir(newVolume(v)), recordFile): nil}
	for path := range records {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		records[path] = b
		var kubeletRecord map[string]string
		if err := json.Unmarshal(b, &kubeletRecord); err != nil {
			t.Fatal(err)
		}
		delete(kubeletRecord, keyOperationDone)
		if b, err = json.Marshal(kubeletRecord); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.restartNoded()
	if pods := r.Pods(); len(pods) > 0 {
		t.Errorf("got pods %v, want none", pods)
	}
	r.mustReleasePodVolumes("a")
	if len(r.unstageUnused(t.Context())) > 0 {
		t.Error("unstageUnused reported remaining work, want none")
	}
	if n := r.callCount("NodeUnpublishVolume", "v") + r.callCount("NodeUnstageVolume", "v"); n > 0 {
		t.Errorf("got %d unpublish and unstage calls, want none", n)
	}
	if is, err := mounts.Is(at); err != nil || !is {
		t.Errorf("got mounted %t, %v, want true", is, err)
	}
	for path, b := range records {
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.restartNoded()
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
	r.expectDataIntact("v")
}
