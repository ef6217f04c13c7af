package volumes

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

func emptyEnvLookup(string) (string, bool) { return "", false }

// mountHostDisk mounts a file system with one file on dir, as an operator would.
func mountHostDisk(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	writeTestFile(t, dir+"/precious")
}

func writeTestFile(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
}

// hostVolumeCases lists the ways in which noded bind-mounts a host directory for a pod.
var hostVolumeCases = map[string]func(t *testing.T, r *rig, dir string) *v1.Pod{
	"local PersistentVolume": func(t *testing.T, r *rig, dir string) *v1.Pod {
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: dir}})
		return pod(claimVolume("c"))
	},
	"local PersistentVolume, Bidirectional": func(t *testing.T, r *rig, dir string) *v1.Pod {
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: dir}})
		p, both := pod(claimVolume("c")), v1.MountPropagationBidirectional
		p.Spec.Containers[0].VolumeMounts[0].MountPropagation = &both
		return p
	},
	"hostPath PersistentVolume, subPath": func(t *testing.T, r *rig, dir string) *v1.Pod {
		r.claim(t, "c", v1.PersistentVolumeSource{HostPath: &v1.HostPathVolumeSource{Path: filepath.Dir(dir)}})
		p := pod(claimVolume("c"))
		p.Spec.Containers[0].VolumeMounts[0].SubPath = filepath.Base(dir)
		return p
	},
	"hostPath, subPath": func(t *testing.T, r *rig, dir string) *v1.Pod {
		p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: filepath.Dir(dir)}}})
		p.Spec.Containers[0].VolumeMounts[0].SubPath = filepath.Base(dir)
		return p
	},
}

// setUpContainerVolumes sets up the volumes as for a container start, and returns the host path of the container's only mount.
func (r *rig) setUpContainerVolumes(t *testing.T, p *v1.Pod) string {
	t.Helper()
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	ms, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], emptyEnvLookup)
	if err != nil || len(ms) != 1 {
		t.Fatalf("got mounts %v, %v, want exactly one", ms, err)
	}
	return ms[0].HostPath
}

// Whatever the path of the state directory looks like, releasing a pod must not delete files in its host volumes or in
// file systems mounted below them.
func TestRelease_PreservesHostFiles(t *testing.T) {
	for name, state := range map[string]func(top string) (root string, err error){
		"plain": func(top string) (string, error) { return top + "/pods", nil },
		"a link": func(top string) (string, error) {
			return top + "/link", firstError(os.Mkdir(top+"/big", 0o755), os.Symlink("big", top+"/link"))
		},
		"below a link": func(top string) (string, error) {
			return top + "/link/noded/pods", firstError(os.Mkdir(top+"/big", 0o755), os.Symlink(top+"/big", top+"/link"))
		},
		"space":                func(top string) (string, error) { return top + "/a disk/pods", nil },
		"tab and newline":      func(top string) (string, error) { return top + "/a\tb\nc/pods", nil },
		"backslash":            func(top string) (string, error) { return top + `/a\040b\/pods`, nil },
		"unclean path":         func(top string) (string, error) { return top + "//x/../pods/", os.Mkdir(top+"/x", 0o755) },
		"separate file system": func(top string) (string, error) { return top + "/own/pods", mkdirAndMountTmpfs(top + "/own") },
	} {
		for kind, volume := range hostVolumeCases {
			t.Run(name+"/"+kind, func(t *testing.T) {
				top := t.TempDir()
				root, err := state(top)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = unix.Unmount(top+"/own", unix.MNT_DETACH) })
				r := newRig(t)
				r.Manager = New(root, r.client, r.images, r.facts, slog.New(slog.DiscardHandler))
				data := t.TempDir() + "/data"
				if err := os.Mkdir(data, 0o755); err != nil {
					t.Fatal(err)
				}
				writeTestFile(t, data+"/precious")
				mountHostDisk(t, data+"/db")
				p := volume(t, r, data)
				for range 3 { // restarts of the container, and of noded
					if at := r.setUpContainerVolumes(t, p); read(t, at+"/precious") != "x" || read(t, at+"/db/precious") != "x" {
						t.Error("the pod does not see the volume")
					}
				}
				if got := must(mounts.Below(r.PodDir(p.UID))); len(got) > 4 {
					t.Errorf("got mounts %q, want at most 4 after repeated starts", got)
				}
				if err := r.Release(context.Background(), p.UID); err != nil {
					t.Fatal(err)
				}
				if _, err := os.Lstat(r.PodDir(p.UID)); !os.IsNotExist(err) {
					t.Errorf("pod directory: got %v, want it removed", err)
				}
				for _, f := range []string{"/precious", "/db/precious"} {
					if _, err := os.Stat(data + f); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func mkdirAndMountTmpfs(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return unix.Mount("tmpfs", dir, "tmpfs", 0, "")
}

// File systems that an operator mounts on or below a running pod's volume must stay mounted when the pod is released.
func TestRelease_PreservesHostMounts(t *testing.T) {
	for kind, volume := range hostVolumeCases {
		for _, sub := range []string{"/db", ""} {
			t.Run(kind+sub, func(t *testing.T) {
				r := newRig(t)
				data := t.TempDir() + "/data"
				if err := os.Mkdir(data, 0o755); err != nil {
					t.Fatal(err)
				}
				p := volume(t, r, data)
				r.setUpContainerVolumes(t, p)
				mountHostDisk(t, data+sub)
				// A container restart recreates its mounts.
				r.setUpContainerVolumes(t, p)
				read(t, data+sub+"/precious")
				if err := r.Release(context.Background(), p.UID); err != nil {
					t.Fatal(err)
				}
				read(t, data+sub+"/precious")
			})
		}
	}
}

// Version 1 of noded left its bind mounts in the same peer group as their source.
func TestRelease_SharedMountsFromOlderNoded(t *testing.T) {
	r := newRig(t)
	data := t.TempDir()
	mountHostDisk(t, data+"/db")
	t.Cleanup(func() { // the second bind mount propagates to the source and remains there
		for unix.Unmount(data, unix.MNT_DETACH) == nil {
		}
	})
	p := pod()
	dir := r.volumeDir(p.UID, "v")
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	for range 2 { // version 1 added a mount whenever it failed to find its earlier one
		if err := unix.Mount(data, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Release(context.Background(), p.UID); err != nil {
		t.Fatal(err)
	}
	read(t, data+"/db/precious")
	if _, err := os.Lstat(r.PodDir(p.UID)); !os.IsNotExist(err) {
		t.Errorf("pod directory: got %v, want it removed", err)
	}
}

// As in Kubernetes, later host mounts propagate into a volume, and a container's mounts propagate to the host only with
// Bidirectional.
func TestMounts_Propagation(t *testing.T) {
	for kind, volume := range hostVolumeCases {
		t.Run(kind, func(t *testing.T) {
			r := newRig(t)
			data := t.TempDir() + "/data"
			if err := os.Mkdir(data, 0o755); err != nil {
				t.Fatal(err)
			}
			p := volume(t, r, data)
			both := v1.MountPropagationBidirectional
			for _, bidirectional := range []bool{false, true} {
				if bidirectional {
					p = p.DeepCopy()
					p.UID = "uid-2"
					p.Spec.Containers[0].VolumeMounts[0].MountPropagation = &both
				}
				at := r.setUpContainerVolumes(t, p)
				mountHostDisk(t, data+"/later")
				if read(t, at+"/later/precious") != "x" {
					t.Error("the host's new mount is not in the volume")
				}
				if err := unix.Unmount(data+"/later", 0); err != nil {
					t.Fatal(err)
				}
				mountHostDisk(t, at+"/from-the-pod")
				_, err := os.Stat(data + "/from-the-pod/precious")
				if bidirectional && err != nil {
					t.Error("the container's mount did not propagate to the host")
				}
				if !bidirectional && kind != "local PersistentVolume, Bidirectional" && err == nil {
					t.Error("a mount propagated to the host without Bidirectional")
				}
				if err := unix.Unmount(at+"/from-the-pod", 0); err != nil {
					t.Fatal(err)
				}
				if err := r.Release(context.Background(), p.UID); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}
