package images

import (
	"cmp"
	"context"
	"fmt"
	"time"

	imagesapi "github.com/containerd/containerd/api/services/images/v1"
	"github.com/distribution/reference"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Pinner adds NAME@DIGEST references to images in containerd, for pods that pin an image by digest. containerd adds
// them to pulled images, but not to imported ones.
type Pinner struct {
	images imagesapi.ImagesClient
	svc    internalapi.ImageManagerService
}

// NewPinner returns a Pinner. svc and conn must be connected to the same containerd.
func NewPinner(svc internalapi.ImageManagerService, conn grpc.ClientConnInterface) *Pinner {
	return &Pinner{images: imagesapi.NewImagesClient(conn), svc: svc}
}

// criSyncTimeout bounds the wait for a new reference to become visible through CRI.
const criSyncTimeout = 10 * time.Second

// Pin adds a digest reference to the named image. It returns the image ID once CRI resolves both references.
func (p *Pinner) Pin(ctx context.Context, name string) (id string, err error) {
	ctx, cancel := call(ctx)
	defer cancel()
	got, err := p.images.Get(ctx, &imagesapi.GetImageRequest{Name: name})
	if err != nil {
		return "", fmt.Errorf("image %s: %w", name, err)
	}
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return "", fmt.Errorf("image %s: %w", name, err)
	}
	pinned := reference.TrimNamed(named).String() + "@" + got.Image.GetTarget().GetDigest()
	// Labels belong to the original reference and are not copied. The runtime adds its own.
	_, err = p.images.Create(ctx, &imagesapi.CreateImageRequest{Image: &imagesapi.Image{Name: pinned, Target: got.Image.Target}})
	if err != nil && status.Code(err) != codes.AlreadyExists {
		return "", fmt.Errorf("add a digest reference to image %s: %w", name, err)
	}
	for _, n := range []string{name, pinned} {
		if id, err = p.waitForImage(ctx, n); err != nil {
			return "", err
		}
	}
	return id, nil
}

// waitForImage polls until CRI resolves name, and returns the image ID. containerd's CRI plugin learns of images
// asynchronously, through events.
func (p *Pinner) waitForImage(ctx context.Context, name string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, criSyncTimeout)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		st, err := p.svc.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: name}, false)
		if st.GetImage() != nil {
			return st.Image.Id, nil
		}
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("image %s exists in containerd but is not visible through CRI: %w", name, cmp.Or(err, ctx.Err()))
		case <-tick.C:
		}
	}
}
