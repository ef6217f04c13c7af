package images

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	v1 "k8s.io/api/core/v1"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Collect removes images that no container uses and that keep does not list by name or ID, the largest first, when
// the image file system is more than 85 % full, until it is below 80 %. It returns how many it removed.
//
// Deprecated: Use [Collector.Collect], which spares images that were just pulled or imported.
func Collect(ctx context.Context, svc internalapi.ImageManagerService, containers []*runtimeapi.Container, keep map[string]bool) (int, error) {
	return (&Collector{Images: svc}).collectAnyAge(ctx, containers, keep)
}

// collectAnyAge marks every image as seen before, so that Collect spares none for being new.
func (c *Collector) collectAnyAge(ctx context.Context, containers []*runtimeapi.Container, keep map[string]bool) (int, error) {
	list, err := c.Images.ListImages(ctx, nil)
	if err != nil {
		return 0, fmt.Errorf("list images: %w", err)
	}
	c.there = map[string]bool{}
	for _, im := range list {
		c.there[im.Id] = true
	}
	return c.Collect(ctx, containers, keep)
}

// Ensure makes an image present as its pull policy says, which may be empty. pulling is called before a pull begins.
// Errors wrap ErrNeverPull, ErrPull, ErrInspect or ErrInvalidName. Any caller may use an image that is present.
//
// Deprecated: Use [Puller.Ensure], which restricts an image that was pulled with a Secret to callers that have it.
func Ensure(ctx context.Context, svc internalapi.ImageManagerService, image string, policy v1.PullPolicy, secrets []*v1.Secret, sandbox *runtimeapi.PodSandboxConfig, pulling func()) (Outcome, error) {
	dir, err := os.MkdirTemp("", "pulled") // a Puller records its pulls in a file, which nothing reads here
	if err != nil {
		return Outcome{}, fmt.Errorf("%w: image %q: %w", ErrPull, image, err)
	}
	defer os.RemoveAll(dir)
	p := &Puller{Images: svc, Pulled: OpenPullRecords(filepath.Join(dir, "pulled.json"), slog.Default()), Imported: func(string) bool { return true }}
	return p.Ensure(ctx, image, policy, Secrets{Read: secrets}, sandbox, pulling)
}

// Pulled is the former name of PullRecords.
//
// Deprecated: Use [PullRecords].
type Pulled = PullRecords

// OpenPulled is the former name of OpenPullRecords.
//
// Deprecated: Use [OpenPullRecords].
func OpenPulled(path string, log *slog.Logger) *PullRecords { return OpenPullRecords(path, log) }
