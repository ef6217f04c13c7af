package volumes

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
)

func hostPathVolume(path string, kind v1.HostPathType) v1.Volume {
	return v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: path, Type: &kind}}}
}

// The API promises modes 0755 and 0644 for created paths. Non-root containers depend on that despite noded's strict
// umask.
func TestHostPath_CreatedModesIgnoreUmask(t *testing.T) {
	defer unix.Umask(unix.Umask(0o077))
	for kind, want := range map[v1.HostPathType]os.FileMode{v1.HostPathDirectoryOrCreate: 0o755, v1.HostPathFileOrCreate: 0o644, v1.HostPathUnset: 0o755} {
		r, top := newRig(t), t.TempDir()
		path := top + "/data"
		if want != 0o644 {
			path = top + "/above/data"
		}
		r.setUpContainerVolumes(t, pod(hostPathVolume(path, kind)))
		for p := path; p != top; p = p[:strings.LastIndex(p, "/")] {
			if fi, err := os.Stat(p); err != nil || fi.Mode().Perm() != want {
				t.Errorf("%q: %s: got %v, %v, want %v", kind, p, fi.Mode(), err, want)
			}
		}
	}
}

// A container restart must wait for a missing socket. Otherwise the runtime would create a directory in its place, and
// the socket's server could not start again.
func TestHostPath_MissingSocket(t *testing.T) {
	r, path := newRig(t), t.TempDir()+"/s"
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	p := pod(hostPathVolume(path, v1.HostPathSocket))
	r.setUpContainerVolumes(t, p)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], emptyEnvLookup); err == nil || !strings.Contains(err.Error(), path+" is not a socket file") {
		t.Errorf("got %v, want a failed hostPath type check", err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("got %v, want nothing created at the socket's path", err)
	}
}
