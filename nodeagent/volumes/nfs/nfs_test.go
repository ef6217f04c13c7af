package nfs

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func TestMain(m *testing.M) {
	if path := os.Getenv(writerEnv); path != "" {
		writeAndKeepOpen(path)
		return
	}
	mountstest.Main(m)
}

func newTestVolume(root string, uid types.UID, src *v1.NFSVolumeSource) *kind.Volume {
	return &kind.Volume{Pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: uid}}, Name: "v", Source: &v1.VolumeSource{NFS: src}, Dir: filepath.Join(root, string(uid), "volumes", "v")}
}

// fakeMountTools puts a mount command that runs script, and an empty mount.nfs, on PATH. It returns a scratch
// directory, which the script knows as $at.
func fakeMountTools(t *testing.T, script string) (at string) {
	t.Helper()
	at = t.TempDir()
	for name, text := range map[string]string{"mount": "at=" + at + "\n" + script, "mount.nfs": ""} {
		if err := os.WriteFile(filepath.Join(at, name), []byte("#!/bin/sh\n"+text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", at+":"+os.Getenv("PATH"))
	return at
}

// mountTmpfsScript logs its arguments and mounts a tmpfs in place of the NFS export.
const mountTmpfsScript = `echo "$*" >>$at/args; for last; do :; done; exec /usr/bin/mount -t tmpfs tmpfs "$last"`

func TestMount_Arguments(t *testing.T) {
	pv := func(src v1.NFSVolumeSource, options ...string) func(*kind.Volume) {
		return func(v *kind.Volume) {
			v.Source, v.PV = nil, &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{PersistentVolumeSource: v1.PersistentVolumeSource{NFS: &src}, MountOptions: options}}
		}
	}
	src := v1.NFSVolumeSource{Server: "files.example", Path: "/srv/a b"}
	for name, c := range map[string]struct {
		change   func(*kind.Volume)
		want     string
		readOnly bool
	}{
		"inline":                     {func(*kind.Volume) {}, "-t nfs -- files.example:/srv/a b DIR", false},
		"read-only":                  {func(v *kind.Volume) { v.Source.NFS.ReadOnly = true }, "-t nfs -o ro -- files.example:/srv/a b DIR", true},
		"IPv6":                       {func(v *kind.Volume) { v.Source.NFS.Server = "fd00::7" }, "-t nfs -- [fd00::7]:/srv/a b DIR", false},
		"options":                    {pv(src, "nfsvers=4.1", "hard", "hard"), "-t nfs -o nfsvers=4.1,hard -- files.example:/srv/a b DIR", false},
		"bg is dropped":              {pv(src, "bg", "soft"), "-t nfs -o soft -- files.example:/srv/a b DIR", false},
		"read-only PVC overrides rw": {func(v *kind.Volume) { pv(src, "rw")(v); v.ReadOnly = true }, "-t nfs -o ro -- files.example:/srv/a b DIR", true},
		"legacy annotation": {func(v *kind.Volume) {
			pv(src, "soft")(v)
			v.PV.Annotations = map[string]string{v1.MountOptionAnnotation: "hard, nolock"}
		}, "-t nfs -o hard,nolock -- files.example:/srv/a b DIR", false},
	} {
		t.Run(name, func(t *testing.T) {
			at := fakeMountTools(t, mountTmpfsScript)
			k := New(t.TempDir(), slog.New(slog.DiscardHandler))
			v := newTestVolume(k.podsDir, "uid", src.DeepCopy())
			c.change(v)
			if !k.Is(v) {
				t.Error("got Is false, want true for an NFS volume")
			}
			t.Cleanup(func() { _ = unix.Unmount(v.Dir, unix.MNT_DETACH) })
			for range 2 {
				place, err := k.Mount(t.Context(), v)
				if err != nil || place != (kind.Location{Path: v.Dir, ReadOnly: c.readOnly}) {
					t.Errorf("got %+v, %v, want %s with ReadOnly %t", place, err, v.Dir, c.readOnly)
				}
			}
			b, _ := os.ReadFile(at + "/args")
			if got := strings.ReplaceAll(string(b), v.Dir, "DIR"); got != c.want+"\n" {
				t.Errorf("got mount arguments\n%swant\n%s", got, c.want)
			}
		})
	}
}

func TestMount_Errors(t *testing.T) {
	src := &v1.NFSVolumeSource{Server: "files.example", Path: "/srv"}
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	t.Run("no package", func(t *testing.T) {
		t.Setenv("PATH", t.TempDir())
		if _, err := k.Mount(t.Context(), newTestVolume(k.podsDir, "a", src)); err == nil || !strings.Contains(err.Error(), "apt-get install nfs-common") {
			t.Error(err)
		}
	})
	t.Run("refused", func(t *testing.T) {
		fakeMountTools(t, "echo 'mount.nfs: access denied by server while mounting files.example:/srv' >&2; exit 32")
		if _, err := k.Mount(t.Context(), newTestVolume(k.podsDir, "a", src)); err == nil || err.Error() != "mount files.example:/srv: mount.nfs: access denied by server while mounting files.example:/srv" {
			t.Error(err)
		}
	})
	t.Run("no answer", func(t *testing.T) {
		fakeMountTools(t, "exec sleep 1000")
		k.timeouts.mount = time.Millisecond
		if _, err := k.Mount(t.Context(), newTestVolume(k.podsDir, "a", src)); err == nil || !strings.Contains(err.Error(), "has not answered") {
			t.Error(err)
		}
	})
	t.Run("the pod is deleted", func(t *testing.T) {
		fakeMountTools(t, "exec sleep 1000")
		k.timeouts.mount = time.Hour
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := k.Mount(ctx, newTestVolume(k.podsDir, "a", src)); err == nil || strings.Contains(err.Error(), "has not answered") {
			t.Error(err)
		}
	})
}

// The plugin must unmount only its own volumes, not host mounts or a pod's bind mounts of them.
func TestRelease_IgnoresOtherMounts(t *testing.T) {
	k := New(t.TempDir(), slog.New(slog.DiscardHandler))
	dir := newTestVolume(k.podsDir, "uid", nil).Dir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	if err := k.Release(t.Context(), "uid"); err != nil || len(k.Pods()) != 0 {
		t.Errorf("got %v and pods %q, want neither", err, k.Pods())
	}
	if err := unix.Unmount(dir, 0); err != nil {
		t.Errorf("another plugin's volume was unmounted: %v", err)
	}
}
