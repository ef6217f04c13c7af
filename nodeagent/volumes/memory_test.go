package volumes

import (
	"context"
	"io/fs"
	"os"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Like any tmpfs, a memory-backed volume and its subPaths have the sticky bit, so users cannot delete each other's
// files.
func TestEmptyDir_MemoryHasStickyBit(t *testing.T) {
	prerequisite.Root(t)
	r := newRig(t)
	group := int64(123)
	p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}}})
	p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
	p.Spec.Containers[0].VolumeMounts[0].SubPath = "sub"
	if err := r.Prepare(context.Background(), p); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Mounts(context.Background(), p, &p.Spec.Containers[0], nil); err != nil {
		t.Fatal(err)
	}
	dir := r.volumeDir(p.UID, "v")
	for _, d := range []string{dir, dir + "/sub"} {
		fi, err := os.Stat(d)
		if err != nil {
			t.Fatal(err)
		}
		if want := fs.ModeDir | fs.ModeSetgid | fs.ModeSticky | 0o777; fi.Mode() != want {
			t.Errorf("%s has mode %v, want %v", d, fi.Mode(), want)
		}
	}
}
