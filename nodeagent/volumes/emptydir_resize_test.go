package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestResizeMemoryVolume_KeepsTheFiles(t *testing.T) {
	prerequisite.Root(t)
	r := newRig(t)
	source := &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}
	p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{EmptyDir: source}})
	dir := r.volumeDir(p.UID, "v")
	expectSize := func(want int64) {
		t.Helper()
		var st unix.Statfs_t
		requireNoErrors(t, unix.Statfs(dir, &st))
		if got := int64(st.Blocks) * st.Bsize; got != want {
			t.Errorf("got %d bytes, want %d", got, want)
		}
	}
	resize := func(size string) error {
		source.SizeLimit = new(resource.MustParse(size))
		return r.ResizeMemoryVolume(p, &p.Spec.Volumes[0])
	}
	requireNoErrors(t, resize("1Mi")) // It is not mounted yet.
	requireNoErrors(t, r.Prepare(t.Context(), p))
	expectSize(1 << 20)
	requireNoErrors(t, resize("4Mi"))
	expectSize(4 << 20)

	content := strings.Repeat("x", 2<<20)
	requireNoErrors(t, os.WriteFile(filepath.Join(dir, "file"), []byte(content), 0o600))
	if err := resize("1Mi"); err == nil || !strings.Contains(err.Error(), "below current usage") {
		t.Errorf("got %v, want an error about the usage", err)
	}
	expectSize(4 << 20)
	requireNoErrors(t, resize("3Mi"))
	expectSize(3 << 20)
	p.Spec.Containers[0].Resources.Limits = v1.ResourceList{v1.ResourceMemory: resource.MustParse("5Mi")}
	requireNoErrors(t, resize("1Gi"))
	expectSize(5 << 20)
	if read(t, filepath.Join(dir, "file")) != content {
		t.Error("the file has changed")
	}
}
