package driver

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// newDriver returns a driver with no in-memory state, as after a crash.
func newDriver(dir string) *Driver {
	log := slog.New(slog.DiscardHandler)
	pool := images.New(images.Config{Name: disks.DefaultPool, Dir: dir, MakeDir: true, Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 }, Log: log})
	return New(Config{Node: "n1", Pools: map[string]disks.Backend{disks.DefaultPool: pool}, Log: log})
}

func volumeCapability(fs string) *csi.VolumeCapability {
	c := &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
		AccessType: &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}}
	if fs != "" {
		c.AccessType = &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: fs, MountFlags: []string{"noatime", "discard"}}}
	}
	return c
}

func createVolume(t *testing.T, d *Driver, name, fs string) *csi.Volume {
	t.Helper()
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	r, err := d.CreateVolume(t.Context(), &csi.CreateVolumeRequest{Name: name, VolumeCapabilities: []*csi.VolumeCapability{volumeCapability(fs)}, CapacityRange: &csi.CapacityRange{RequiredBytes: 16 * mib}})
	if err != nil {
		t.Fatal(err)
	}
	return r.Volume
}

// stageAndPublish stages and publishes a volume. It repeats each call on a new driver, as a retry after a crash would.
func stageAndPublish(t *testing.T, dir, id, fs, staging, target string, readOnly bool) {
	t.Helper()
	for range 2 {
		if _, err := newDriver(dir).NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: id, StagingTargetPath: staging, VolumeCapability: volumeCapability(fs)}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if _, err := newDriver(dir).NodePublishVolume(t.Context(), &csi.NodePublishVolumeRequest{VolumeId: id, StagingTargetPath: staging, TargetPath: target, VolumeCapability: volumeCapability(fs), Readonly: readOnly}); err != nil {
			t.Fatal(err)
		}
	}
}

func unstage(t *testing.T, dir, id, staging, target string) {
	t.Helper()
	for range 2 {
		if _, err := newDriver(dir).NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: target}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if _, err := newDriver(dir).NodeUnstageVolume(t.Context(), &csi.NodeUnstageVolumeRequest{VolumeId: id, StagingTargetPath: staging}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestVolumeLifecycle_IdempotentAcrossRestarts(t *testing.T) {
	prerequisite.Programs(t, "mkfs.xfs", "mkfs.btrfs")
	for _, fs := range append([]string{""}, disks.FileSystems...) {
		t.Run("fs="+fs, func(t *testing.T) {
			dir, at := t.TempDir(), t.TempDir()
			// The paths from the node agent may contain symlinks.
			if err := errors.Join(os.Mkdir(filepath.Join(at, "real"), 0o700), os.Symlink("real", filepath.Join(at, "link"))); err != nil {
				t.Fatal(err)
			}
			staging, target := filepath.Join(at, "link", "staging"), filepath.Join(at, "link", "pod", "mount")
			v := createVolume(t, newDriver(dir), "v", fs)
			stageAndPublish(t, dir, v.VolumeId, fs, staging, target, false)
			file := target // the device node of a raw block volume
			if fs != "" {
				file = filepath.Join(target, "f")
				if left, err := os.ReadDir(target); err != nil || len(left) > 0 && fs != "btrfs" {
					t.Fatalf("got entries %v, %v, want an empty volume", left, err)
				}
			} else if i, err := os.Stat(target); err != nil || i.Mode()&os.ModeDevice == 0 {
				t.Fatalf("got %v, %v, want a device node", i, err)
			}
			f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteString("kept"); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(f.Sync(), f.Close()); err != nil {
				t.Fatal(err)
			}
			stats, err := newDriver(dir).NodeGetVolumeStats(t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: v.VolumeId, VolumePath: target})
			if err != nil || stats.Usage[0].Total > v.CapacityBytes || stats.Usage[0].Total < v.CapacityBytes/2 {
				t.Fatalf("got stats %v, %v, want a total between half and all of the capacity", stats, err)
			}
			unstage(t, dir, v.VolumeId, staging, target)
			if _, err := os.Lstat(target); !errors.Is(err, os.ErrNotExist) {
				t.Fatalf("target path after unpublishing: got %v, want it removed", err)
			}

			stageAndPublish(t, dir, v.VolumeId, fs, staging, target, true)
			b := make([]byte, 4)
			f, err = os.Open(file)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(f, b); err != nil || string(b) != "kept" {
				t.Fatalf("got %q, %v, want the data written before unstaging", b, err)
			}
			f.Close()
			if err := os.WriteFile(filepath.Join(target, "g"), nil, 0o600); fs != "" && !errors.Is(err, unix.EROFS) {
				t.Fatalf("write to a read-only volume: got %v, want EROFS", err)
			}
			unstage(t, dir, v.VolumeId, staging, target)
			for range 2 {
				if _, err := newDriver(dir).DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: v.VolumeId}); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// Reformatting a volume with a damaged superblock would destroy the data that is still recoverable.
func TestNodeStage_DoesNotReformatDamagedVolume(t *testing.T) {
	dir := t.TempDir()
	v := createVolume(t, newDriver(dir), "v", "ext4")
	disk := filepath.Join(dir, "volumes", "v", "disk")
	f, err := os.OpenFile(disk, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(make([]byte, 8192), 0); err != nil {
		t.Fatal(err)
	}
	f.Close()
	before, err := os.ReadFile(disk)
	if err != nil {
		t.Fatal(err)
	}
	_, err = newDriver(dir).NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: v.VolumeId, StagingTargetPath: filepath.Join(t.TempDir(), "s"), VolumeCapability: volumeCapability("ext4")})
	if err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Fatal(err)
	}
	if after, err := os.ReadFile(disk); err != nil || !bytes.Equal(before, after) {
		t.Fatalf("got a modified image (error %v), want it unchanged", err)
	}
}

func TestVolumeLifecycle_Concurrent(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	const n = 40
	dir, at := t.TempDir(), t.TempDir()
	d := newDriver(dir)
	for _, step := range []func(i int, name, id, staging, target string) error{
		func(_ int, name, _, _, _ string) error {
			_, err := d.CreateVolume(t.Context(), &csi.CreateVolumeRequest{Name: name, VolumeCapabilities: []*csi.VolumeCapability{volumeCapability("ext4")}})
			return err
		},
		func(_ int, _, id, staging, _ string) error {
			_, err := d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: id, StagingTargetPath: staging, VolumeCapability: volumeCapability("ext4")})
			return err
		},
		func(_ int, _, id, staging, target string) error {
			_, err := d.NodePublishVolume(t.Context(), &csi.NodePublishVolumeRequest{VolumeId: id, StagingTargetPath: staging, TargetPath: target, VolumeCapability: volumeCapability("ext4")})
			return err
		},
		func(i int, name, _, _, target string) error {
			return os.WriteFile(filepath.Join(target, name), []byte{byte(i)}, 0o600)
		},
		func(_ int, _, id, _, target string) error {
			_, err := d.NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: target})
			return err
		},
		func(_ int, _, id, staging, _ string) error {
			_, err := d.NodeUnstageVolume(t.Context(), &csi.NodeUnstageVolumeRequest{VolumeId: id, StagingTargetPath: staging})
			return err
		},
		func(_ int, _, id, _, _ string) error {
			_, err := d.DeleteVolume(t.Context(), &csi.DeleteVolumeRequest{VolumeId: id})
			return err
		},
	} {
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() {
				name := "v" + string(rune('a'+i/26)) + string(rune('a'+i%26))
				if err := step(i, name, disks.Handle(disks.DefaultPool, name), filepath.Join(at, "s", name), filepath.Join(at, "t", name)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	left, err := os.ReadDir(filepath.Join(dir, "volumes"))
	if err != nil || len(left) > 0 {
		t.Fatalf("got %d remaining volumes, %v, want none", len(left), err)
	}
}

func TestHandler_JSONAPI(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	d := newDriver(t.TempDir())
	s := httptest.NewServer(d.Handler())
	defer s.Close()
	post := func(method, body string) (int, string) {
		t.Helper()
		r, err := http.Post(s.URL+disks.Path+method, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(b)
	}
	req, err := protojson.Marshal(&csi.CreateVolumeRequest{Name: "pvc-1", VolumeCapabilities: []*csi.VolumeCapability{volumeCapability("")}, Parameters: map[string]string{disks.ParameterPool: "default"}})
	if err != nil {
		t.Fatal(err)
	}
	code, body := post("CreateVolume", string(req))
	var made csi.CreateVolumeResponse
	if err := protojson.Unmarshal([]byte(body), &made); code != 200 || err != nil || made.Volume.VolumeId != "default/pvc-1" || made.Volume.AccessibleTopology[0].Segments[disks.TopologyKey] != "n1" {
		t.Fatalf("CreateVolume: got %d %s %v, want 200 and default/pvc-1 on n1", code, body, err)
	}
	for _, c := range []struct {
		method, body, want string
		code               int
	}{
		{"CreateVolume", `{"name": "x"`, "InvalidArgument", 400},
		{"CreateVolume", strings.Replace(string(req), `"default"`, `"fast"`, 1), "FailedPrecondition", 409},
		{"CreateVolume", strings.Replace(string(req), `"pool"`, `"speed"`, 1), "InvalidArgument", 400},
		{"CreateVolume", strings.Replace(string(req), `"name"`, `"capacityRange":{"requiredBytes":"99999999999999"},"name"`, 1), "AlreadyExists", 409},
		{"CreateVolume", strings.Replace(string(req), `"pvc-1"`, `"pvc-2","capacityRange":{"requiredBytes":"99999999999999"}`, 1), "ResourceExhausted", 507},
		{"ControllerExpandVolume", `{"volumeId":"default/pvc-9","capacityRange":{"requiredBytes":"1"}}`, "NotFound", 404},
		{"NodeStageVolume", `{}`, "Unimplemented", 501},
	} {
		code, body := post(c.method, c.body)
		var e disks.Error
		if err := json.Unmarshal([]byte(body), &e); err != nil || code != c.code || string(e.Code) != c.want || e.Message == "" {
			t.Errorf("%s %s: got %d %s, want %d %s", c.method, c.body, code, body, c.code, c.want)
		}
	}
	for _, m := range disks.Methods {
		if code, body := post(m, "{}"); code == 501 {
			t.Errorf("%s: got %s, want the method to be implemented", m, body)
		}
	}
	var volumes disks.Volumes
	list := func() {
		t.Helper()
		r, err := http.Get(s.URL + disks.Path + "volumes")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		volumes = disks.Volumes{}
		if err := json.NewDecoder(r.Body).Decode(&volumes); err != nil {
			t.Fatal(err)
		}
	}
	withOwner := strings.Replace(string(req), `"pool"`, `"disks.tripod.dev/cluster":"here", "csi.storage.k8s.io/pvc/namespace":"default", "csi.storage.k8s.io/pvc/name":"db", "pool"`, 1)
	if code, body := post("CreateVolume", strings.Replace(withOwner, "pvc-1", "pvc-0", 1)); code != 200 {
		t.Fatalf("CreateVolume: got %d %s, want 200", code, body)
	}
	list()
	if v := volumes.Volumes; len(v) != 2 || v[0].Handle != "default/pvc-0" || !v[0].Blank || v[0].Owner != (disks.Owner{Cluster: "here", Claim: "default/db"}) || v[1].Handle != "default/pvc-1" {
		t.Fatalf("got %+v, want a blank pvc-0 with its owner, then pvc-1", v)
	}
	for range 2 {
		if code, body := post(disks.DeleteUntouched, `{"volumeId":"default/pvc-0"}`); code != 200 {
			t.Fatalf("DeleteUntouched: got %d %s, want 200", code, body)
		}
	}
	if list(); len(volumes.Volumes) != 1 {
		t.Fatalf("got %+v, want one volume", volumes)
	}
	r, err := http.Get(s.URL + disks.Path + "pools")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var pools disks.Pools
	if err := json.NewDecoder(r.Body).Decode(&pools); err != nil || len(pools.Pools) != 1 || pools.Pools[0].Volumes != 1 || pools.Pools[0].Method != disks.Image || pools.Pools[0].Free <= 0 {
		t.Fatalf("got %+v, %v, want one image pool with one volume and free space", pools, err)
	}
}

func TestMountOptions_SplitsFlagsAndData(t *testing.T) {
	flags, data, err := parseMountOptions([]string{"ro,noatime", "rw", "discard", "data=ordered"}, "nouuid")
	if flags != unix.MS_NOATIME || data != "data=ordered,nouuid" || err != nil {
		t.Errorf("got flags %x, data %q, %v, want MS_NOATIME and data=ordered,nouuid", flags, data, err)
	}
	if _, _, err := parseMountOptions([]string{"bind"}, ""); disks.CodeOf(err) != disks.InvalidArgument {
		t.Error(err)
	}
}
