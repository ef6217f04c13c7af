package volumes

import (
	"io/fs"
	"os"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestEmptyDir_Mode(t *testing.T) {
	prerequisite.Root(t)
	for name, c := range map[string]struct {
		mode    *int32
		medium  v1.StorageMedium
		fsGroup *int64
		want    fs.FileMode
	}{
		"default":           {want: 0o777},
		"default in memory": {medium: v1.StorageMediumMemory, want: 0o777 | fs.ModeSticky},
		"restricted":        {mode: new(int32(0o750)), want: 0o750},
		"no access":         {mode: new(int32(0)), want: 0},
		"sticky":            {mode: new(int32(0o1777)), want: 0o777 | fs.ModeSticky},
		"in memory":         {mode: new(int32(0o750)), medium: v1.StorageMediumMemory, want: 0o750},
		"with fsGroup":      {mode: new(int32(0o1500)), fsGroup: new(int64(4321)), want: 0o770 | fs.ModeSticky | fs.ModeSetgid},
	} {
		r := newRig(t)
		p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: c.medium, Mode: c.mode}}})
		p.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: c.fsGroup}
		requireNoErrors(t, r.Prepare(t.Context(), p))
		if got := must(os.Stat(r.volumeDir(p.UID, "v"))).Mode(); got != c.want|fs.ModeDir {
			t.Errorf("%s: got %v, want %v", name, got, c.want|fs.ModeDir)
		}
	}
}
