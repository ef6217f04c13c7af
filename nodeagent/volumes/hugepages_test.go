package volumes

import (
	"os"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

func TestEmptyDir_HugePages(t *testing.T) {
	prerequisite.Root(t)
	for name, c := range map[string]struct {
		medium   v1.StorageMedium
		requests []string
		want     string // a substring of the mount options, or of the error if fails is set
		fails    bool
	}{
		"size from the request":    {"HugePages", []string{"2Mi"}, "pagesize=2M", false},
		"size from the medium":     {"HugePages-2Mi", []string{"1Gi", "2Mi"}, "pagesize=2M", false},
		"no request":               {"HugePages", nil, "no container requests huge pages", true},
		"different size requested": {"HugePages-2Mi", []string{"1Gi"}, "no container requests hugepages-2Mi", true},
		"several":                  {"HugePages", []string{"1Gi", "2Mi"}, "several sizes", true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: c.medium}}})
			p.Spec.Containers[0].Resources.Requests = v1.ResourceList{}
			for _, s := range c.requests {
				p.Spec.Containers[0].Resources.Requests[v1.ResourceName("hugepages-"+s)] = resource.MustParse(s)
			}
			err := r.Prepare(t.Context(), p)
			if c.fails {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
				return
			}
			if err == nil {
				err = r.Prepare(t.Context(), p)
			}
			table, terr := mounts.Table(r.volumeDir(p.UID, "v"))
			if err != nil || terr != nil || len(table) != 1 || table[0].FSType != "hugetlbfs" || !strings.Contains(table[0].VFSOptions, c.want) {
				t.Fatalf("got %v, %v, %+v, want one hugetlbfs mount with %s", err, terr, table, c.want)
			}
			if fi, err := os.Stat(r.volumeDir(p.UID, "v")); err != nil || fi.Mode().Perm() != 0o777 {
				t.Errorf("got %v, %v, want mode 0777", fi, err)
			}
		})
	}
}

func TestSpace_ReportsUsage(t *testing.T) {
	r := newRig(t)
	size := resource.MustParse("2Mi")
	dir := t.TempDir()
	mountHostDisk(t, dir)
	r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: dir}})
	p := pod(v1.Volume{Name: "disk", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}},
		v1.Volume{Name: "memory", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory, SizeLimit: &size}}},
		claimVolume("c"))
	if err := r.Prepare(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if err := os.WriteFile(r.volumeDir(p.UID, v.Name)+"/f", make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := r.Space(t.Context(), p, v, 0)
		if err != nil || s.Used < 1<<20 || s.Used > 1<<20+64<<10 || s.Capacity < 2<<20 || s.InodesUsed < 1 {
			t.Errorf("%s: got %+v, %v, want about 1 MiB used", v.Name, s, err)
		}
		if v.Name == "memory" && s.Capacity != 2<<20 {
			t.Errorf("%s: got %+v, want a capacity of 2 MiB", v.Name, s)
		}
	}
}
