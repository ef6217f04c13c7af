package lvm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const mib = 1 << 20

// forEachVolumeGroup runs a test with a thick and a thin pool in a 1 GiB volume group, half of which is the thin pool.
// The subtest Fake is based on recorded output of lvm2 2.03.16. The subtest Kernel uses a real volume group.
func forEachVolumeGroup(t *testing.T, test func(t *testing.T, thick, thin *Pool)) {
	thickConfig, thinConfig := Config{Name: "thick", Group: "tripodtest"}, Config{Name: "thin", Group: "tripodtest", Thin: "thin"}
	t.Run("Fake", func(t *testing.T) {
		r := &fakeLVM{dir: t.TempDir(), free: 508 * mib, lvs: []map[string]string{{"lv_name": "thin", "lv_size": strconv.Itoa(512 * mib), "lv_tags": "", "lv_time": "2026-12-20 15:41:08 +0000", "pool_lv": "", "lv_attr": "twi-aotz--"}}}
		thick, thin := New(thickConfig), New(thinConfig)
		for _, p := range []*Pool{thick, thin} {
			p.runCommand, p.openDeviceFile = r.run, r.open
			p.zeroingMode = unix.FALLOC_FL_PUNCH_HOLE // The fake's files may be on tmpfs, which cannot zero a range.
		}
		test(t, thick, thin)
	})
	t.Run("Kernel", func(t *testing.T) {
		if os.Getenv("TRIPOD_GUEST") == "" {
			t.Skip("a real volume group would be visible to the whole machine: run `make suite NAME=guest-storage`")
		}
		createRealVolumeGroup(t)
		test(t, New(thickConfig), New(thinConfig))
	})
}

func createRealVolumeGroup(t *testing.T) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err == nil {
		err = f.Truncate(1024 * mib)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	d, err := loop.Attach(t.Context(), f, func(*loop.Device) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	// Without udev, LVM must create the device nodes itself.
	etc := t.TempDir()
	t.Setenv("LVM_SYSTEM_DIR", etc)
	if err := os.WriteFile(filepath.Join(etc, "lvm.conf"), []byte("activation { udev_sync = 0 udev_rules = 0 }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	lvm := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("lvm", args...).CombinedOutput(); err != nil {
			t.Fatalf("lvm %v: %v\n%s", args, err, out)
		}
	}
	lvm("vgcreate", "-y", "tripodtest", d.Name())
	t.Cleanup(func() { lvm("vgremove", "-ff", "-y", "tripodtest") })
	lvm("lvcreate", "-y", "--type", "thin-pool", "-L", "512m", "-n", "thin", "tripodtest")
}

// fakeLVM simulates a volume group with the output of the real lvm command.
type fakeLVM struct {
	dir  string
	free int64
	lvs  []map[string]string
	tags []string
}

func (r *fakeLVM) run(_ context.Context, args ...string) (string, error) {
	failed := func(code int, format string, a ...any) (string, error) {
		return "", &hosttool.ExitError{Name: "lvm", Code: code, Output: "  " + fmt.Sprintf(format, a...)}
	}
	value := func(flag string) string {
		if i := slices.Index(args, flag); i >= 0 {
			return args[i+1]
		}
		return ""
	}
	row := func(kind string, rows []map[string]string) (string, error) {
		b, err := json.MarshalIndent(map[string]any{"report": []any{map[string]any{kind: rows}}}, "  ", "    ")
		return "  " + string(b) + "\n", err
	}
	last := args[len(args)-1]
	find := func(path string) int {
		return slices.IndexFunc(r.lvs, func(v map[string]string) bool { return "tripodtest/"+v["lv_name"] == path })
	}
	bytes := func(s string) int64 {
		n, err := strconv.ParseInt(strings.TrimSuffix(s, "b"), 10, 64)
		if err != nil || !strings.HasSuffix(s, "b") {
			panic("a size without its unit: " + s)
		}
		return n
	}
	switch args[0] {
	case "vgs":
		return row("vg", []map[string]string{{"vg_size": "1069547520", "vg_free": strconv.FormatInt(r.free, 10), "vg_extent_size": "4194304", "vg_tags": strings.Join(r.tags, ",")}})
	case "vgchange":
		if tag := value("--addtag"); tag != "" {
			r.tags = append(r.tags, tag)
		}
		r.tags = slices.DeleteFunc(r.tags, func(t string) bool { return t == value("--deltag") })
		return "  Volume group \"tripodtest\" successfully changed\n", nil
	case "lvs":
		if value("-o") == "seg_pe_ranges" {
			return "  /dev/loop0:131-131\n", nil
		}
		return row("lv", r.lvs)
	case "lvcreate":
		v := map[string]string{"lv_name": value("-n"), "lv_time": time.Now().Format("2006-01-02 15:04:05 -0700"), "pool_lv": value("--thinpool"), "lv_attr": "Vwi-a-tz--"}
		if find("tripodtest/"+v["lv_name"]) >= 0 {
			return failed(5, `Logical Volume "%s" already exists in volume group "tripodtest"`, v["lv_name"])
		}
		var tags []string
		for i, a := range args {
			if a == "--addtag" {
				tags = append(tags, args[i+1])
			}
		}
		v["lv_tags"] = strings.Join(tags, ",")
		switch {
		case slices.Contains(args, "-s"):
			from := r.lvs[find(last)]
			v["lv_size"], v["pool_lv"] = from["lv_size"], from["pool_lv"]
			if value("-L") != "" {
				v["lv_attr"], v["lv_size"] = "swi-a-s---", strings.TrimSuffix(value("-L"), "b")
				r.free -= bytes(value("-L"))
			}
			b, err := os.ReadFile(filepath.Join(r.dir, from["lv_name"]))
			if err != nil {
				return "", err
			}
			if err := os.WriteFile(filepath.Join(r.dir, v["lv_name"]), b, 0o600); err != nil {
				return "", err
			}
		case value("-V") != "":
			v["lv_size"] = strings.TrimSuffix(value("-V"), "b")
		default:
			n := bytes(value("-L"))
			if n > r.free {
				return failed(5, `Volume group "tripodtest" has insufficient free space (%d extents): %d required.`, r.free>>22, n>>22)
			}
			r.free -= n
			v["lv_attr"] = "-wi-a-----"
			v["lv_size"] = strconv.FormatInt(n, 10)
		}
		r.lvs = append(r.lvs, v)
		f, err := os.OpenFile(filepath.Join(r.dir, v["lv_name"]), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("  Logical volume %q created.\n", v["lv_name"]), errors.Join(f.Truncate(parseBytes(v["lv_size"])), f.Close())
	case "lvrename":
		from, to := args[2], args[3]
		i := find("tripodtest/" + from)
		if i < 0 || find("tripodtest/"+to) >= 0 {
			return failed(5, "Cannot rename %q to %q", from, to)
		}
		r.lvs[i]["lv_name"] = to
		return "", os.Rename(filepath.Join(r.dir, from), filepath.Join(r.dir, to))
	case "lvchange", "lvextend", "lvremove":
		namesExtents := strings.HasPrefix(last, "/dev/loop0:")
		if namesExtents {
			last = args[len(args)-2]
		}
		i := find(last)
		if i < 0 {
			return failed(5, "Failed to find logical volume %q", last)
		}
		v := r.lvs[i]
		switch args[0] {
		case "lvchange":
			tags := strings.Split(v["lv_tags"], ",")
			for i, a := range args {
				switch a {
				case "--addtag":
					tags = append(tags, args[i+1])
				case "--deltag":
					tags = slices.DeleteFunc(tags, func(s string) bool { return s == args[i+1] })
				}
			}
			v["lv_tags"] = strings.Join(tags, ",")
		case "lvextend":
			n := bytes(value("-L"))
			if n == parseBytes(v["lv_size"]) {
				return failed(5, "New size (%d extents) matches existing size (%d extents).", n>>22, n>>22)
			}
			if v["pool_lv"] == "" {
				r.free -= n - parseBytes(v["lv_size"])
			}
			v["lv_size"] = strconv.FormatInt(n, 10)
			f, err := r.open(v["lv_name"])
			if err != nil {
				return "", err
			}
			if v["pool_lv"] == "" && !namesExtents { // Arbitrary free extents hold old data.
				_, err = f.WriteAt([]byte("x"), n-1)
			}
			return "", errors.Join(err, f.Truncate(n), f.Close())
		case "lvremove":
			if v["pool_lv"] == "" {
				r.free += parseBytes(v["lv_size"])
			}
			r.lvs = slices.Delete(r.lvs, i, i+1)
			return "", os.Remove(filepath.Join(r.dir, v["lv_name"]))
		}
		return "", nil
	}
	panic(strings.Join(args, " "))
}

func (r *fakeLVM) open(path string) (*os.File, error) {
	return os.OpenFile(filepath.Join(r.dir, filepath.Base(path)), os.O_RDWR, 0)
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// createVolume creates a volume, retrying while the creation is in progress.
func createVolume(t *testing.T, p *Pool, w disks.VolumeSpec) disks.Volume {
	t.Helper()
	if w.FSType != "" {
		prerequisite.Programs(t, "mkfs."+w.FSType)
	}
	for {
		v, err := p.Create(t.Context(), w)
		if disks.CodeOf(err) != disks.Aborted || t.Context().Err() != nil {
			return must[disks.Volume](t)(v, err)
		}
	}
}

func TestVolumeGroup_VolumeLifecycle(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		for _, p := range []*Pool{thick, thin} {
			t.Run(p.cfg.Name, func(t *testing.T) {
				before := p.Pool(t.Context())
				if before.Message != "" || before.Method != disks.LVM || before.Free < 256*mib || before.Volumes != 0 {
					t.Fatalf("got %+v, want a healthy, empty pool with at least 256 MiB free", before)
				}
				w := disks.VolumeSpec{Name: "pvc-1", Size: 62 * mib, FSType: "ext4"}
				v := createVolume(t, p, w)
				if again := createVolume(t, p, w); v.Size != 64*mib || again.Size != v.Size || again.FSType != "ext4" {
					t.Fatalf("got %+v and then %+v, want the same ext4 volume of 64 MiB", v, again)
				}
				w.FSType = ""
				if _, err := p.Create(t.Context(), w); disks.CodeOf(err) != disks.AlreadyExists {
					t.Fatal(err)
				}
				createVolume(t, p, disks.VolumeSpec{Name: "raw"})
				if _, err := p.Create(t.Context(), disks.VolumeSpec{Name: "big", Size: 2000 * mib}); disks.CodeOf(err) != disks.ResourceExhausted {
					t.Fatal(err)
				}
				for range 2 {
					if v := must[disks.Volume](t)(p.Grow(t.Context(), "pvc-1", 100*mib, 0)); v.Size != 100*mib {
						t.Fatalf("got %+v, want 100 MiB", v)
					}
				}
				d := must[disks.Device](t)(p.Open(t.Context(), "pvc-1"))
				if b := make([]byte, 2); true {
					if _, err := d.ReadAt(b, 1024+0x38); err != nil || b[0] != 0x53 || b[1] != 0xef {
						t.Fatalf("got %x, %v, want the ext4 magic number", b, err)
					}
				}
				d.Close()
				if p.cfg.Thin != "" {
					s := must[disks.Snapshot](t)(p.Snap(t.Context(), "s", "pvc-1"))
					if s.Volume != "pvc-1" || s.Size != 100*mib || len(must[[]disks.Snapshot](t)(p.Snapshots())) != 1 {
						t.Fatalf("got %+v, want a single snapshot of pvc-1 with 100 MiB", s)
					}
					c := createVolume(t, p, disks.VolumeSpec{Name: "copy", Size: 120 * mib, FSType: "ext4", From: disks.Source{Snapshot: "s"}})
					if c.Size != 120*mib || must[disks.Volume](t)(p.Volume("copy")).From.Snapshot != "s" {
						t.Fatalf("got %+v, want 120 MiB restored from snapshot s", c)
					}
					// The thin pool must not be overcommitted. 324 of its 512 MiB are allocated so far.
					createVolume(t, p, disks.VolumeSpec{Name: "last", Size: 100 * mib})
					if _, err := p.Snap(t.Context(), "s2", "pvc-1"); disks.CodeOf(err) != disks.ResourceExhausted {
						t.Fatal(err)
					}
					if err := p.Unsnap(t.Context(), "s"); err != nil {
						t.Fatal(err)
					}
				} else if _, err := p.Snap(t.Context(), "s", "pvc-1"); disks.CodeOf(err) != disks.Unimplemented {
					t.Fatal(err)
				}
				for _, name := range []string{"pvc-1", "raw", "copy", "last", "never"} {
					if err := p.Delete(t.Context(), name); err != nil {
						t.Fatal(err)
					}
				}
				if after := p.Pool(t.Context()); after.Free != before.Free || after.Volumes != 0 {
					t.Fatalf("got %+v before and %+v after, want all space freed", before, after)
				}
			})
		}
	})
}

func TestMaintenance_RemovesIncompleteVolumeAfterCrash(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, p, _ *Pool) {
		v := logicalVolume{name: volumePrefix + "half", size: 16 * mib}
		if err := p.allocateLV(t.Context(), v, []string{"-L", "16777216b", p.cfg.Group}); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Volume("half"); disks.CodeOf(err) != disks.NotFound {
			t.Fatal(err)
		}
		if err := p.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := must[volumeGroupState](t)(p.readVolumeGroupState(t.Context())); len(s.lvs) != 0 {
			t.Fatalf("got %+v, want no logical volumes", s.lvs)
		}
	})
}

// Two pools in one volume group see each other's incomplete volumes.
func TestMaintenance_KeepsIncompleteVolumeOfOtherPool(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		v := logicalVolume{name: volumePrefix + "v", size: 16 * mib}
		for p, args := range map[*Pool][]string{thick: {"-L", "16777216b", "tripodtest"}, thin: {"-V", "16777216b", "--thinpool", "thin", "tripodtest"}} {
			if err := p.allocateLV(t.Context(), v, args); err != nil {
				t.Fatal(err)
			}
			other := map[*Pool]*Pool{thick: thin, thin: thick}[p]
			if err := other.Keep(t.Context()); err != nil {
				t.Fatal(err)
			}
			if s := must[volumeGroupState](t)(p.readVolumeGroupState(t.Context())); len(s.lvs) != 1 {
				t.Fatalf("pool %s removed a volume that pool %s was still creating", other.cfg.Name, p.cfg.Name)
			}
			if err := p.Keep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// All volumes of an overcommitted thin pool fail when it fills up, so no other allocation may happen between the
// free-space check and lvextend.
func TestGrow_HoldsSpaceLock(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, _, p *Pool) {
		run, grown := p.runCommand, 0
		p.runCommand = func(ctx context.Context, args ...string) (string, error) {
			if args[0] == "lvextend" {
				grown++
				if p.spaceMu.TryLock() {
					p.spaceMu.Unlock()
					t.Errorf("%q ran without the space lock", args)
				}
			}
			return run(ctx, args...)
		}
		createVolume(t, p, disks.VolumeSpec{Name: "v", Size: 16 * mib})
		must[disks.Volume](t)(p.Grow(t.Context(), "v", 32*mib, 0))
		createVolume(t, p, disks.VolumeSpec{Name: "copy", Size: 64 * mib, From: disks.Source{Volume: "v"}})
		for _, name := range []string{"copy", "v"} {
			if err := p.Delete(t.Context(), name); err != nil {
				t.Error(err)
			}
		}
		if grown != 2 {
			t.Errorf("got %d lvextend calls, want 2", grown)
		}
	})
}

// Without zeroing, a new volume would expose the data of deleted ones.
func TestCreate_RejectsThinPoolWithoutZeroing(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, _, p *Pool) {
		run := p.runCommand
		p.runCommand = func(ctx context.Context, args ...string) (string, error) {
			out, err := run(ctx, args...)
			return regexp.MustCompile(`"twi-(..)tz`).ReplaceAllString(out, `"twi-${1}t-`), err
		}
		if _, err := p.Create(t.Context(), disks.VolumeSpec{Name: "v"}); disks.CodeOf(err) != disks.FailedPrecondition || !strings.Contains(err.Error(), "lvchange --zero y tripodtest/thin") {
			t.Fatal(err)
		}
	})
}

// Two hosts can see the same disk, for example on a SAN, and would destroy the volume group by both writing to it.
func TestVolumeGroup_ExclusiveToOneHost(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, _, first *Pool) {
		first.cfg.Host = "n1"
		second := New(Config{Name: "thin", Host: "n2", Group: first.cfg.Group, Thin: first.cfg.Thin})
		second.runCommand, second.openDeviceFile, second.zeroingMode = first.runCommand, first.openDeviceFile, first.zeroingMode
		if err := first.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		createVolume(t, first, disks.VolumeSpec{Name: "v", Size: 16 * mib, FSType: "ext4"})
		if p := second.Pool(t.Context()); p.Method != disks.None || !strings.Contains(p.Message, "belongs to host n1") {
			t.Errorf("got %+v, want an unavailable pool that names host n1", p)
		}
		if _, err := second.Create(t.Context(), disks.VolumeSpec{Name: "w", Size: 16 * mib, FSType: "ext4"}); disks.CodeOf(err) != disks.FailedPrecondition {
			t.Error(err)
		}
		if err := second.Delete(t.Context(), "v"); err == nil || !strings.Contains(err.Error(), "belongs to host n1") {
			t.Errorf("deleting the other host's volume: got %v, want an error with \"belongs to host n1\"", err)
		}
		if _, err := first.runCommand(t.Context(), "vgchange", "--deltag", tagHost+"n1", first.cfg.Group); err != nil {
			t.Fatal(err)
		}
		if err := second.Delete(t.Context(), "v"); err != nil {
			t.Error(err)
		}
	})
}
