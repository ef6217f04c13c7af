package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/driver"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	csivolumes "github.com/tripod-cluster/tripod/nodeagent/volumes/csi"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// This test connects the node agent's CSI client to the local volume driver. A pod gets a volume of the requested size,
// a second pod finds the data, and no mount is left afterwards.
func TestPodsHaveVolumes_FromLocalPool(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	top, err := os.MkdirTemp("", "d") // socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	root, log := filepath.Join(top, "kubelet"), slog.New(slog.DiscardHandler)
	pool := images.New(images.Config{Name: disks.DefaultPool, Dir: filepath.Join(top, "disks"), MakeDir: true, Log: log,
		Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 }})
	d := driver.New(driver.Config{Node: "n1", Pools: map[string]disks.Backend{disks.DefaultPool: pool}, Log: log})
	socket := filepath.Join(root, "plugins", disks.Driver, "csi.sock")
	l, err := driver.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx, l) }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-ended, mounts.Remove(top)); err != nil {
			t.Error(err)
		}
	})
	api := fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1"}})
	drivers := csi.New("n1", api, log)
	if err := drivers.Register(t.Context(), plugins.Plugin{Type: "CSIPlugin", Name: disks.Driver, Endpoint: socket, Versions: []string{"1.0.0"}}); err != nil {
		t.Fatal(err)
	}
	no, file := false, storagev1.FileFSGroupPolicy
	volumes := csivolumes.New(csivolumes.Config{Root: root, Node: "n1", Client: api, Drivers: drivers, Log: log,
		Describe: func(context.Context, string) (*storagev1.CSIDriver, error) {
			return &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: disks.Driver}, Spec: storagev1.CSIDriverSpec{AttachRequired: &no, FSGroupPolicy: &file, VolumeLifecycleModes: []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}}}, nil
		},
		Tell: func(ctx context.Context) (*v1.Node, error) {
			return api.CoreV1().Nodes().Get(ctx, "n1", metav1.GetOptions{})
		},
		Own: func(*kind.Volume, string) error { return nil }})

	for _, mode := range []v1.PersistentVolumeMode{v1.PersistentVolumeFilesystem, v1.PersistentVolumeBlock} {
		for _, access := range []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce, v1.ReadWriteOncePod} {
			t.Run(string(mode)+" "+string(access), func(t *testing.T) {
				c := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}, AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}}}
				if mode == v1.PersistentVolumeBlock {
					c.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
				}
				made, err := d.CreateVolume(t.Context(), &spec.CreateVolumeRequest{Name: "pvc-" + string(mode) + string(access), VolumeCapabilities: []*spec.VolumeCapability{c}, CapacityRange: &spec.CapacityRange{RequiredBytes: 32 << 20}})
				if err != nil {
					t.Fatal(err)
				}
				pv := &v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv-1"}, Spec: v1.PersistentVolumeSpec{
					Capacity: v1.ResourceList{v1.ResourceStorage: resource.MustParse("32Mi")}, AccessModes: []v1.PersistentVolumeAccessMode{access}, VolumeMode: &mode,
					PersistentVolumeSource: v1.PersistentVolumeSource{CSI: &v1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: made.Volume.VolumeId}}}}
				for _, uid := range []string{"first", "second"} {
					v := &kind.Volume{Pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: uid, UID: types.UID(uid)}}, Name: "data", PV: pv}
					place, err := volumes.Mount(t.Context(), v)
					if err != nil {
						t.Fatal(err)
					}
					if _, err := volumes.Mount(t.Context(), v); err != nil {
						t.Fatalf("second Mount, as on a container restart: %v", err)
					}
					fillOrVerifyVolume(t, place.Path, mode, uid == "first")
					if err := volumes.Release(t.Context(), v.Pod.UID); err != nil {
						t.Fatal(err)
					}
				}
				if at, err := mounts.Below(root); err != nil || len(at) > 0 {
					t.Errorf("got mounts %v, %v, want none", at, err)
				}
				if _, err := d.DeleteVolume(t.Context(), &spec.DeleteVolumeRequest{VolumeId: made.Volume.VolumeId}); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// fillOrVerifyVolume fills a fresh volume and checks its size, or verifies the data on a used one.
func fillOrVerifyVolume(t *testing.T, at string, mode v1.PersistentVolumeMode, fresh bool) {
	t.Helper()
	if mode == v1.PersistentVolumeFilesystem {
		at = filepath.Join(at, "file")
	}
	if !fresh {
		f, err := os.Open(at)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		b := make([]byte, 1)
		if _, err := f.Read(b); err != nil || b[0] != 7 {
			t.Fatalf("got %v, %v, want [7]", b, err)
		}
		return
	}
	f, err := os.OpenFile(at, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1<<20)
	b[0] = 7
	for n := 0; ; n++ {
		if _, err := f.Write(b); errors.Is(err, unix.ENOSPC) {
			if n < 16 || n > 32 {
				t.Errorf("got ENOSPC after %d MiB, want it between 16 and 32", n)
			}
			return
		} else if err != nil || n > 64 {
			t.Fatalf("after %d MiB: got %v, want ENOSPC", n, err)
		}
	}
}
