package cgroups

import (
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestEnsureClasses_RestoresOOMGroupAfterReload(t *testing.T) {
	m := &Manager{driver: Systemd, v2: true, root: t.TempDir(), units: &fakeUnits{started: map[string]map[string]any{}}}
	var pods, containers []string
	for _, qos := range []v1.PodQOSClass{v1.PodQOSGuaranteed, v1.PodQOSBurstable, v1.PodQOSBestEffort} {
		pod := m.root + m.Tree().Pod("u-1", qos)
		pods, containers = append(pods, pod), append(containers, m.Tree().Container(pod, "c"))
	}
	// The fourth and fifth steps simulate one reload with a reconcile in the middle of it.
	for _, reloaded := range [][]string{append(pods, containers...), nil, nil, containers[2:], containers[:2], nil} {
		for _, dir := range reloaded {
			put(t, filepath.Join(dir, oomGroupFile), "0\n")
		}
		if err := m.EnsureClasses(Classes{}); err != nil {
			t.Fatal(err)
		}
		for want, dirs := range map[string][]string{"0": pods, "1": containers} {
			for _, dir := range dirs {
				if got := strings.TrimSpace(file(t, filepath.Join(dir, oomGroupFile))); got != want {
					t.Errorf("after a reload of %d cgroups: %s: got %s, want %s", len(reloaded), dir, got, want)
				}
			}
		}
	}
}
