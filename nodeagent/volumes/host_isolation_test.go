package volumes

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

func TestSubPath_ConcurrentRenameStaysInVolume(t *testing.T) {
	volume, outside, target := t.TempDir(), t.TempDir(), t.TempDir()+"/target"
	requireNoErrors(t, os.Mkdir(volume+"/data", 0o755), os.WriteFile(volume+"/data/file", []byte("inside"), 0o600),
		os.WriteFile(outside+"/file", []byte("outside"), 0o600), os.Symlink(outside, volume+"/link"))
	ctx, stopped := t.Context(), make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			if err := unix.Renameat2(unix.AT_FDCWD, volume+"/data", unix.AT_FDCWD, volume+"/link", unix.RENAME_EXCHANGE); err != nil {
				t.Errorf("exchange the directory and the symlink: %v", err)
				return
			}
		}
	}()
	t.Cleanup(func() {
		<-stopped
		requireNoErrors(t, mounts.Remove(target))
	})
	for mounted := 0; mounted < 30 && !t.Failed(); {
		err := bindSubPath(volume, "data", target, nil, false)
		if errors.Is(err, unix.EXDEV) {
			continue // The subPath was the symlink at that moment.
		}
		requireNoErrors(t, err)
		if got := read(t, target+"/file"); got != "inside" {
			t.Fatalf("got %q from the mounted directory, want inside", got)
		}
		mounted++
	}
}

func TestConfigMapVolume_ReadOnlyAndUpdateKeepsSymlinkTargets(t *testing.T) {
	r, p := newRig(t), pod(configMap("cm"))
	r.objects.cms["cm"] = map[string]string{"key": "old"}
	got, err := r.Mounts(t.Context(), p, &p.Spec.Containers[0], emptyEnvLookup)
	requireNoErrors(t, err)
	if !got[0].Readonly {
		t.Error("got a writable mount, want a read-only one")
	}

	dir, outside := got[0].HostPath, t.TempDir()
	requireNoErrors(t, os.WriteFile(outside+"/key", []byte("host"), 0o600), os.Remove(dir+"/..data"),
		os.Symlink(outside, dir+"/..data"), os.Symlink(outside, dir+"/..stale"))
	r.objects.cms["cm"]["key"] = "new"
	requireNoErrors(t, r.Refresh(t.Context(), p))
	if inVolume, onHost := read(t, dir+"/key"), read(t, outside+"/key"); inVolume != "new" || onHost != "host" {
		t.Errorf("got %q in the volume and %q outside it, want new and host", inVolume, onHost)
	}
}

func TestPrepare_RefusesRemovedVolumeTypes(t *testing.T) {
	for name, source := range map[string]v1.VolumeSource{
		"gitRepo": {GitRepo: &v1.GitRepoVolumeSource{Repository: t.TempDir()}},
		"cephfs":  {CephFS: &v1.CephFSVolumeSource{}},
	} {
		err := newRig(t).Prepare(t.Context(), pod(v1.Volume{Name: "v", VolumeSource: source}))
		if err == nil || !strings.Contains(err.Error(), "not supported by this node") {
			t.Errorf("%s: got %v, want an error for an unsupported volume type", name, err)
		}
	}
}
