package blockdevice

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

func TestCheckNotInUse_ForkDoesNotKeepDeviceBusy(t *testing.T) {
	device, _ := newLoopDevice(t)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		for range 100 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
			}
		}
	})
	busy := 0
	for ctx.Err() == nil {
		if checkNotInUse(device) != nil {
			busy++
		}
	}
	wg.Wait()
	if busy > 0 {
		t.Errorf("the device was busy %d times while programs were started, want 0", busy)
	}
}

// With nofail, mount(8) exits with 0 when the device has disappeared.
func TestMount_SuccessWithoutAMountIsAnError(t *testing.T) {
	device, _ := newLoopDevice(t)
	bin := t.TempDir()
	if err := os.WriteFile(bin+"/mount", []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if err := Mount(t.Context(), Spec{Device: device, Options: []string{"nofail"}}, t.TempDir()); err == nil || !strings.Contains(err.Error(), "did not mount") {
		t.Errorf("got %v, want an error that nothing was mounted", err)
	}
}

func TestMount_ReadOnlyOptionNeverFormats(t *testing.T) {
	for _, option := range []string{"ro", "noatime,ro"} {
		device, _ := newLoopDevice(t)
		_, err := mountInTempDir(t, Spec{Device: device, Options: []string{option}})
		if content, cerr := Content(t.Context(), device); err == nil || content != "" || cerr != nil {
			t.Errorf("%s: got error %v and content %q (%v), want an error and an empty device", option, err, content, cerr)
		}
	}
}
