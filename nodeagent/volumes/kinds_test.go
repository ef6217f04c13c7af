package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// fakeNFS is a volume plugin that backs NFS sources with local directories outside the pod's directory.
type fakeNFS struct {
	dir        string
	rawBlock   bool
	mountCalls int
	refreshed  []*kind.Volume
}

func (s *fakeNFS) Is(v *kind.Volume) bool {
	return v.PV != nil && v.PV.Spec.NFS != nil || v.Source != nil && v.Source.NFS != nil
}

func (s *fakeNFS) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	s.mountCalls++
	at := filepath.Join(s.dir, string(v.Pod.UID), v.Name)
	return kind.Location{Path: at, Block: s.rawBlock}, os.MkdirAll(at, 0o755)
}

func (s *fakeNFS) Release(_ context.Context, uid types.UID) error {
	return os.RemoveAll(filepath.Join(s.dir, string(uid)))
}

func (s *fakeNFS) Pods() (out []types.UID) {
	entries, _ := os.ReadDir(s.dir)
	for _, e := range entries {
		out = append(out, types.UID(e.Name()))
	}
	return out
}

func (s *fakeNFS) Refresh(_ context.Context, v *kind.Volume) error {
	s.refreshed = append(s.refreshed, v)
	return nil
}

func (r *rig) addFakeNFS(t *testing.T) *fakeNFS {
	s := &fakeNFS{dir: t.TempDir()}
	r.kinds = append(r.kinds, s)
	return s
}

var nfsSource = v1.NFSVolumeSource{Server: "files", Path: "/"}

// The manager mounts, refreshes and releases the volumes of a plugin that was passed to New like any others.
func TestPlugin_VolumeLifecycle(t *testing.T) {
	ctx := context.Background()
	for name, volume := range map[string]func(*rig) v1.Volume{
		"inline": func(*rig) v1.Volume { return v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{NFS: &nfsSource}} },
		"PVC": func(r *rig) v1.Volume {
			r.claim(t, "c", v1.PersistentVolumeSource{NFS: &nfsSource})
			return claimVolume("c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			s := r.addFakeNFS(t)
			p := pod(volume(r))
			if at, want := r.setUpContainerVolumes(t, p), filepath.Join(s.dir, "uid-1", "v"); at != want {
				t.Errorf("got host path %s, want %s", at, want)
			}
			if !r.Refreshable(p) {
				t.Error("got Refreshable false, want true")
			}
			if err := r.Refresh(ctx, p); err != nil || len(s.refreshed) != 1 {
				t.Errorf("got %d refreshes, %v, want 1", len(s.refreshed), err)
			}
			// A mounted volume needs no API requests, even after noded restarts.
			r.client.ClearActions()
			r.Manager = New(r.root, r.client, r.images, r.facts, r.log, s)
			before := s.mountCalls
			if r.setUpContainerVolumes(t, p); len(r.client.Actions()) > 0 || s.mountCalls == before {
				t.Errorf("container restart: got API requests %v and %d Mount calls, want no requests and at least one call", r.client.Actions(), s.mountCalls-before)
			}
			if err := r.Release(context.Background(), p.UID); err != nil || len(r.Pods()) > 0 {
				t.Errorf("got pods %v, %v, want none", r.Pods(), err)
			}
		})
	}
}

// After a crash, a plugin may hold the only remaining state of a pod.
func TestPods_IncludesPluginState(t *testing.T) {
	r := newRig(t)
	s := r.addFakeNFS(t)
	if err := os.Mkdir(filepath.Join(s.dir, "uid-7"), 0o755); err != nil {
		t.Fatal(err)
	}
	if got := r.Pods(); !slices.Equal(got, []types.UID{"uid-7"}) {
		t.Errorf("got pods %v, want uid-7", got)
	}
}

// Refresh passes the current PV and PVC to the plugin, or the saved ones if they cannot be fetched.
func TestRefresh_PassesCurrentBinding(t *testing.T) {
	ctx := context.Background()
	r := newRig(t)
	s := r.addFakeNFS(t)
	r.claim(t, "c", v1.PersistentVolumeSource{NFS: &nfsSource})
	p := pod(claimVolume("c"))
	r.setUpContainerVolumes(t, p)
	pv, err := r.client.CoreV1().PersistentVolumes().Get(ctx, "pv-c", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pv.Labels = map[string]string{"grown": "yes"}
	if _, err := r.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, gone := range []bool{false, true} {
		if gone {
			if err := r.client.CoreV1().PersistentVolumeClaims("ns").Delete(ctx, "c", metav1.DeleteOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Refresh(ctx, p); err != nil {
			t.Fatal(err)
		}
		if v := s.refreshed[len(s.refreshed)-1]; v.PV.Labels["grown"] != "yes" || v.Claim.Name != "c" {
			t.Errorf("PVC deleted: %v: got %v, want the updated PersistentVolume", gone, v.PV)
		}
	}
	// The plugin's events are recorded on both the pod and the PVC.
	var events []string
	r.Note = func(o runtime.Object, reason, message string) {
		events = append(events, fmt.Sprintf("%T %s %s", o, reason, message))
	}
	if err := r.Refresh(ctx, p); err != nil {
		t.Fatal(err)
	}
	s.refreshed[len(s.refreshed)-1].Note("Grown", "by 1")
	if want := []string{"*v1.Pod Grown by 1", "*v1.PersistentVolumeClaim Grown by 1"}; !slices.Equal(events, want) {
		t.Errorf("got events %q, want %q", events, want)
	}
}

// A raw block volume is passed to the container as a device, never as a mount.
func TestContainer_VolumeMode(t *testing.T) {
	ctx := context.Background()
	block := v1.PersistentVolumeBlock
	for name, c := range map[string]struct {
		mode               *v1.PersistentVolumeMode
		mounted, readOnly  bool
		permissions, fails string
	}{
		"device":                      {mode: &block, permissions: "rwm"},
		"read-only":                   {mode: &block, readOnly: true, permissions: "r"},
		"Filesystem in volumeDevices": {fails: "has volumeMode Filesystem, but is specified in volumeDevices"},
		"Block in volumeMounts":       {mode: &block, mounted: true, fails: "has volumeMode Block, but is specified in volumeMounts"},
		"Filesystem in volumeMounts":  {mounted: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			s := r.addFakeNFS(t)
			s.rawBlock = c.mode != nil
			r.claim(t, "c", v1.PersistentVolumeSource{NFS: &nfsSource})
			pv, err := r.client.CoreV1().PersistentVolumes().Get(ctx, "pv-c", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			pv.Spec.VolumeMode = c.mode
			if _, err := r.client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			p := pod(claimVolume("c"))
			p.Spec.Volumes[0].PersistentVolumeClaim.ReadOnly = c.readOnly
			ctr := &p.Spec.Containers[0]
			if !c.mounted {
				ctr.VolumeMounts, ctr.VolumeDevices = nil, []v1.VolumeDevice{{Name: "v", DevicePath: "/dev/x"}}
			}
			err = r.Prepare(ctx, p)
			edits, gerr := r.Container(ctx, p, ctr, emptyEnvLookup)
			if c.fails != "" {
				if err == nil || gerr == nil || !strings.Contains(err.Error(), c.fails) {
					t.Errorf("got %v and %v, want both calls to fail with %q", err, gerr, c.fails)
				}
				return
			}
			if err := errors.Join(err, gerr); err != nil {
				t.Fatal(err)
			}
			if c.mounted {
				if len(edits.Devices) != 0 || len(edits.Mounts) != 1 {
					t.Errorf("got %v, want one mount and no device", edits)
				}
				return
			}
			if len(edits.Mounts) != 0 || len(edits.Devices) != 1 || edits.Devices[0].ContainerPath != "/dev/x" || edits.Devices[0].Permissions != c.permissions ||
				edits.Devices[0].HostPath != filepath.Join(s.dir, "uid-1", "v") {
				t.Errorf("got %v, want only the device /dev/x", edits)
			}
		})
	}
}
