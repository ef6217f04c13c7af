package images

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	imagesapi "github.com/containerd/containerd/api/services/images/v1"
	"github.com/containerd/containerd/api/types"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const testDigest = "sha256:000000000000000000000000000000000000000000000000000000000000000a"

// fakeImageService is a fake containerd whose CRI reports an image only from the second query on.
type fakeImageService struct {
	internalapi.ImageManagerService
	imagesapi.ImagesClient
	imagesByName      map[string]*imagesapi.Image
	queryCountByImage map[string]int
}

func (n *fakeImageService) Get(_ context.Context, r *imagesapi.GetImageRequest, _ ...grpc.CallOption) (*imagesapi.GetImageResponse, error) {
	if n.imagesByName[r.Name] == nil {
		return nil, status.Error(codes.NotFound, r.Name)
	}
	return &imagesapi.GetImageResponse{Image: n.imagesByName[r.Name]}, nil
}

func (n *fakeImageService) Create(_ context.Context, r *imagesapi.CreateImageRequest, _ ...grpc.CallOption) (*imagesapi.CreateImageResponse, error) {
	if n.imagesByName[r.Image.Name] != nil {
		return nil, status.Error(codes.AlreadyExists, r.Image.Name)
	}
	n.imagesByName[r.Image.Name] = r.Image
	return &imagesapi.CreateImageResponse{Image: r.Image}, nil
}

func (n *fakeImageService) ImageStatus(_ context.Context, i *runtimeapi.ImageSpec, _ bool) (*runtimeapi.ImageStatusResponse, error) {
	if n.queryCountByImage[i.Image]++; n.imagesByName[i.Image] == nil || n.queryCountByImage[i.Image] < 2 {
		return &runtimeapi.ImageStatusResponse{}, nil
	}
	return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: "id of " + n.imagesByName[i.Image].Target.Digest}}, nil
}

func TestPinner_AddsDigestReference(t *testing.T) {
	for name, pinned := range map[string]string{
		"r.example:5000/team/web:1":    "r.example:5000/team/web@" + testDigest,
		"docker.io/library/web:latest": "docker.io/library/web@" + testDigest,
		"r.example/web@" + testDigest:  "r.example/web@" + testDigest,
	} {
		n := &fakeImageService{imagesByName: map[string]*imagesapi.Image{name: {Name: name, Labels: map[string]string{"containerd.io/gc.expire": "soon"}, Target: &types.Descriptor{Digest: testDigest}}}, queryCountByImage: map[string]int{}}
		p := &Pinner{images: n, svc: n}
		for range 2 {
			id, err := p.Pin(context.Background(), name)
			if err != nil || id != "id of "+testDigest || n.queryCountByImage[name] < 2 {
				t.Fatalf("%s: got %q, %v; want the image ID after CRI reports it", name, id, err)
			}
		}
		if got := n.imagesByName[pinned]; got == nil || got.Target.Digest != testDigest || name != pinned && len(got.Labels) > 0 {
			t.Errorf("%s is not known as %s: %v", name, pinned, n.imagesByName)
		}
	}
	n := &fakeImageService{}
	if _, err := (&Pinner{images: n, svc: n}).Pin(context.Background(), "r.example/gone:1"); err == nil {
		t.Error("Pin succeeded for a missing image, want an error")
	}
}

// After an upgrade, images imported by an older noded get digest references without being imported again.
func TestImporter_PinsImagesAfterUpgrade(t *testing.T) {
	r := newRig(t)
	p := r.write(t, "a.tar", "good")
	fi, err := os.Stat(p)
	if err != nil {
		t.Fatal(err)
	}
	r.store.have["a.tar"] = true
	r.state = map[string]record{p: {Size: fi.Size(), MTime: fi.ModTime(), Names: []string{"a.tar"}, Reader: 1}}
	r.save()
	fail := errors.New("containerd is down")
	pins := 0
	r.Pin = func(_ context.Context, name string) (string, error) { pins++; return "id of " + name, fail }
	r.run(t)
	r.nothing(t)
	if r.Holds("id of a.tar") || pins != 1 {
		t.Errorf("got %d Pin calls, want 1 and no recorded image ID", pins)
	}
	restarted := newRig(t)
	restarted.Dirs, restarted.StateFile, restarted.store, restarted.Images, restarted.Pin = r.Dirs, r.StateFile, r.store, r.store, r.Pin
	fail = nil
	restarted.run(t)
	restarted.nothing(t)
	if !restarted.Holds("id of a.tar") || restarted.Holds("") || pins != 2 {
		t.Errorf("got %d Pin calls, want 2 and a recorded image ID", pins)
	}
	restarted.consider(context.Background(), p, true)
	if pins != 2 {
		t.Error("Pin was called again for a pinned image")
	}
}

func TestImporter_PinsBeforeNotifying(t *testing.T) {
	r := newRig(t)
	imported := make(chan bool, 1)
	r.Pin = func(_ context.Context, name string) (string, error) { return "id of " + name, nil }
	r.Imported = func(string, []string) { imported <- r.Holds("id of a.tar") }
	old(t, r.write(t, "a.tar", "good"))
	r.run(t)
	select {
	case pinned := <-imported:
		if !pinned {
			t.Error("Imported was called before the image was pinned")
		}
	case <-time.After(time.Minute):
		t.Error("Imported was not called")
	}
}
