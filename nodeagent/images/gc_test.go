package images

import (
	"context"
	"maps"
	"slices"
	"testing"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func (s *store) ImageFsInfo(context.Context) (*runtimeapi.ImageFsInfoResponse, error) {
	return &runtimeapi.ImageFsInfoResponse{ImageFilesystems: []*runtimeapi.FilesystemUsage{{FsId: &runtimeapi.FilesystemIdentifier{Mountpoint: "/images"}}}}, nil
}

func (s *store) RemoveImage(_ context.Context, i *runtimeapi.ImageSpec) error {
	delete(s.have, i.Image[len("sha256:"):])
	return nil
}

// An imported image reaches the runtime before its names are recorded, and a pulled image before its container is
// created. Neither may be collected, however full the disk is.
func TestCollector_KeepsNewImages(t *testing.T) {
	svc := &store{have: map[string]bool{"old": true}}
	c := Collector{Images: svc, usage: func(string) (uint64, uint64, error) { return 100, 99, nil }}
	collect := func(want ...string) {
		t.Helper()
		if _, err := c.Collect(t.Context(), nil, nil); err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(maps.Keys(svc.have)); !slices.Equal(got, want) {
			t.Errorf("images left: %q, want %q", got, want)
		}
	}
	collect("old") // its age is unknown on the first run
	svc.have["new"] = true
	collect("new")
	collect()
}

func TestNameOf_NormalizesReferences(t *testing.T) {
	const digest = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	for image, want := range map[string]string{
		"nginx":                         "docker.io/library/nginx:latest",
		"nginx:1.27":                    "docker.io/library/nginx:1.27",
		"r.example:5000/a/b:1":          "r.example:5000/a/b:1",
		"r.example/a:1@" + digest:       "r.example/a@" + digest,
		"Not a name, and left as it is": "Not a name, and left as it is",
	} {
		if got := NameOf(image); got != want {
			t.Errorf("%s: %s, want %s", image, got, want)
		}
	}
}
