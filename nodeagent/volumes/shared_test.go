package volumes

import (
	"context"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/env"
)

// recordWarnings collects the Warning events of pods.
func (r *rig) recordWarnings() *[]string {
	out := &[]string{}
	r.Warn = func(p *v1.Pod, reason, message string) { *out = append(*out, string(p.UID)+" "+reason+": "+message) }
	return out
}

func podWithFSGroup(uid string, group int64, v v1.Volume) *v1.Pod {
	p := pod(v)
	p.UID = types.UID("uid-" + uid)
	p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
	return p
}

// A volume keeps the fsGroup of the first pod that mounted it for as long as any pod uses it.
func TestFSGroup_SharedVolumeKeepsFirstGroup(t *testing.T) {
	prerequisite.Root(t)
	for name, path := range map[string]func(data, link string) string{
		"same path": func(data, _ string) string { return data }, "over a link": func(_, link string) string { return link },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			events := r.recordWarnings()
			data := t.TempDir()
			link := t.TempDir() + "/link"
			writeTestFile(t, data+"/f")
			if err := os.Symlink(data, link); err != nil {
				t.Fatal(err)
			}
			r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: path(data, link)}})
			r.claim(t, "d", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
			group := func() int {
				var st unix.Stat_t
				if err := unix.Stat(data+"/f", &st); err != nil {
					t.Fatal(err)
				}
				return int(st.Gid)
			}
			first, second, third := podWithFSGroup("1", 1001, claimVolume("c")), podWithFSGroup("2", 1002, claimVolume("d")), podWithFSGroup("3", 1003, claimVolume("c"))
			for _, p := range []*v1.Pod{first, second} {
				if err := r.Prepare(context.Background(), p); err != nil {
					t.Fatal(err)
				}
				if group() != 1001 {
					t.Errorf("after pod %s: got group %d, want 1001", p.UID, group())
				}
			}
			if want := []string{`uid-2 AlreadyMountedVolume: The requested fsGroup is 1002, but the volume v has GID 1001, which another pod uses. The volume may not be shareable.`}; !slices.Equal(*events, want) {
				t.Errorf("got events %q, want %q", *events, want)
			}
			for _, p := range []*v1.Pod{first, second} {
				if err := r.Release(context.Background(), p.UID); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.Prepare(context.Background(), third); err != nil || group() != 1003 {
				t.Errorf("after both pods were released: got group %d, %v, want 1003", group(), err)
			}
		})
	}
}

// A volume that was unmounted or deleted externally is set up again at the next container start.
func TestMounts_RestoresRemovedVolume(t *testing.T) {
	r := newRig(t)
	data := t.TempDir()
	writeTestFile(t, data+"/precious")
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	p := pod(claimVolume("c"))
	at := r.setUpContainerVolumes(t, p)
	if err := unix.Unmount(at, 0); err != nil {
		t.Fatal(err)
	}
	restart := func() string {
		ms, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], emptyEnvLookup)
		if err != nil {
			t.Fatal(err)
		}
		return ms[0].HostPath
	}
	if read(t, restart()+"/precious") != "x" {
		t.Error("the volume was not mounted again")
	}
	r.objects.cms["cm"] = map[string]string{"a": "1"}
	for kind, v := range map[string]v1.Volume{"configMap": configMap("cm"), "emptyDir": {Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}}} {
		p = pod(v)
		p.UID = types.UID(kind)
		if err := os.RemoveAll(r.setUpContainerVolumes(t, p)); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(restart()); err != nil {
			t.Error(err)
		}
	}
}

// The size of a memory-backed volume is capped by the pod's memory limit and the node's allocatable memory.
func TestEmptyDir_MemorySizeLimit(t *testing.T) {
	for _, c := range []struct{ limit, pod, node, want string }{
		{"", "", "64Mi", "64Mi"}, {"", "16Mi", "64Mi", "16Mi"}, {"8Mi", "16Mi", "64Mi", "8Mi"}, {"32Mi", "16Mi", "64Mi", "16Mi"}, {"8Mi", "", "", "8Mi"},
	} {
		r := newRig(t)
		f := env.Facts{Objects: r.objects, Allocatable: v1.ResourceList{}}
		if c.node != "" {
			f.Allocatable[v1.ResourceMemory] = resource.MustParse(c.node)
		}
		r.facts = func(*v1.Pod) env.Facts { return f }
		src := &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}
		if c.limit != "" {
			q := resource.MustParse(c.limit)
			src.SizeLimit = &q
		}
		p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: src}})
		if c.pod != "" {
			p.Spec.Containers[0].Resources.Limits = v1.ResourceList{v1.ResourceMemory: resource.MustParse(c.pod)}
		}
		var st unix.Statfs_t
		if err := unix.Statfs(r.setUpContainerVolumes(t, p), &st); err != nil {
			t.Fatal(err)
		}
		want := resource.MustParse(c.want)
		if got := int64(st.Blocks) * st.Bsize; got != want.Value() {
			t.Errorf("%+v: got %d bytes, want %s", c, got, c.want)
		}
	}
}

// A slow mount must produce events, because a hung file system keeps its pod waiting without an error.
func TestPrepare_WarnsAboutSlowMount(t *testing.T) {
	r := newRig(t)
	events := r.recordWarnings()
	synctest.Test(t, func(t *testing.T) {
		r.facts = func(*v1.Pod) env.Facts { time.Sleep(150 * time.Second); return env.Facts{Objects: r.objects} }
		r.objects.cms["cm"] = map[string]string{}
		if err := r.Prepare(context.Background(), pod(configMap("cm"))); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	})
	if want := []string{`uid-1 FailedMount: volume "v" is still not mounted after 1m0s`, `uid-1 FailedMount: volume "v" is still not mounted after 2m0s`}; !slices.Equal(*events, want) {
		t.Errorf("got events %q, want %q", *events, want)
	}
}

// Mounted images must be reported as used even if the state directory's path contains glob characters.
func TestUsedImages_RootWithGlobCharacters(t *testing.T) {
	r := newRig(t)
	r.root = t.TempDir() + "/a[b]*"
	if err := os.MkdirAll(r.root+"/uid-1/images", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("overlayfs/sha256:1", r.root+"/uid-1/images/v"); err != nil {
		t.Fatal(err)
	}
	if got := r.UsedImages(); !slices.Equal(got, []string{"sha256:1"}) {
		t.Errorf("got %q, want sha256:1", got)
	}
}

// The fsGroup applies to files with any name, and never to the targets of symlinks.
func TestFSGroup_UnusualNamesAndSymlinks(t *testing.T) {
	prerequisite.Root(t)
	data, outside := t.TempDir(), t.TempDir()
	writeTestFile(t, outside+"/f")
	for _, d := range []string{"B\xfccher", "new\nline", ".hidden", "a b"} {
		if err := os.MkdirAll(data+"/"+d+"/deep", 0o700); err != nil {
			t.Fatal(err)
		}
		writeTestFile(t, data+"/"+d+"/deep/\xff")
		if err := os.Symlink(outside+"/f", data+"/"+d+"/link"); err != nil {
			t.Fatal(err)
		}
	}
	r := newRig(t)
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
	if err := r.Prepare(context.Background(), podWithFSGroup("1", 1001, claimVolume("c"))); err != nil {
		t.Fatal(err)
	}
	want := func(path string, gid uint32, mode uint32) {
		t.Helper()
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil || st.Gid != gid || st.Mode&0o7777 != mode {
			t.Errorf("%q: got group %d, mode %o, %v, want group %d, mode %o", path, st.Gid, st.Mode, err, gid, mode)
		}
	}
	want(data+"/B\xfccher", 1001, 0o2770)
	want(data+"/B\xfccher/deep/\xff", 1001, 0o664)
	want(data+"/new\nline/deep", 1001, 0o2770)
	want(outside+"/f", 0, 0o644)
}
