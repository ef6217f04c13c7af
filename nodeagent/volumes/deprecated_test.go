package volumes

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

func TestRefreshable_OnlyForVolumesOfAPIObjects(t *testing.T) {
	scratch := emptyDir("scratch", "")
	if Refreshable(pod(scratch)) {
		t.Error("a pod with an emptyDir: got true, want false")
	}
	if !Refreshable(pod(scratch, configMap("settings"))) {
		t.Error("a pod with a ConfigMap: got false, want true")
	}
}

func TestTeardown_RemovesThePodDirectory(t *testing.T) {
	r, p := newRig(t), pod(emptyDir("scratch", ""))
	if err := r.Prepare(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	for _, call := range []string{"first", "second"} {
		if err := r.Teardown(p.UID); err != nil {
			t.Fatalf("%s call: %v", call, err)
		}
		if _, err := os.Stat(r.PodDir(p.UID)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("after the %s call: got %v for the pod's directory, want %v", call, err, fs.ErrNotExist)
		}
	}
}
