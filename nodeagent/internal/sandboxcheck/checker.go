// Package sandboxcheck decides whether containerd can start pod sandboxes, which the Node's Ready condition depends on.
//
// It accepts any sandbox image that containerd has or can pull, and reports a problem only on evidence. A runtime that
// does not answer is reported elsewhere.
package sandboxcheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	checkTimeout       = 5 * time.Second
	pullTimeout        = 2 * time.Minute
	pullRetryDelay     = 5 * time.Second
	importPollInterval = 250 * time.Millisecond
)

// ErrPending means that the sandbox image is being imported or pulled for the first time. The caller should check again.
var ErrPending = errors.New("waiting for containerd's sandbox image")

// Runtime is the part of a CRI client that a Checker needs.
type Runtime interface {
	ImageStatus(ctx context.Context, image *runtimeapi.ImageSpec, verbose bool) (*runtimeapi.ImageStatusResponse, error)
	PullImage(ctx context.Context, image *runtimeapi.ImageSpec, auth *runtimeapi.AuthConfig, sandbox *runtimeapi.PodSandboxConfig) (string, error)
	ListPodSandbox(ctx context.Context, filter *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error)
}

// Config holds the dependencies of a Checker. All fields are required.
type Config struct {
	Runtime  Runtime
	Settings func(context.Context) (containerdinfo.Settings, error)
	// CgroupDriver and SandboxImage are noded's own settings.
	CgroupDriver, SandboxImage string
	// ArchivesImported is closed after the first import of the image archives.
	ArchivesImported <-chan struct{}
	// OnChange is called when Check may have a new result.
	OnChange func()
}

// Checker checks containerd's settings and its sandbox image. It is safe for concurrent use.
type Checker struct {
	cfg     Config
	missing chan string // passes the name of a missing image to Run

	mu         sync.Mutex
	pullErrors map[string]error // by image; the first error is kept, so that the Node's status stays the same
}

// New returns a Checker. It pulls nothing until Run is called.
func New(cfg Config) *Checker {
	return &Checker{cfg: cfg, missing: make(chan string, 1), pullErrors: map[string]error{}}
}

// Check returns why no sandbox can start, or nil.
func (c *Checker) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	settings, err := c.cfg.Settings(ctx)
	if err != nil {
		return nil
	}
	settingsErr, imageErr := settings.SandboxError(c.cfg.CgroupDriver), c.checkImage(ctx, settings)
	switch {
	case settingsErr == nil:
		return imageErr
	case imageErr == nil || errors.Is(imageErr, ErrPending):
		return settingsErr
	}
	return fmt.Errorf("%w; %w", imageErr, settingsErr)
}

func (c *Checker) checkImage(ctx context.Context, settings containerdinfo.Settings) error {
	image := settings.SandboxImage
	usable := image == "" || !c.lacks(ctx, image) || settings.SandboxImageFromFile && c.startedSandboxSince(ctx, settings.StartedAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	if usable {
		clear(c.pullErrors)
		return nil
	}
	select {
	case c.missing <- image:
	default:
	}
	if c.pullErrors[image] == nil {
		return fmt.Errorf("%w %s", ErrPending, image)
	}
	fix := "copy an archive of the image into noded's imagesDir"
	if image != c.cfg.SandboxImage {
		fix = containerdinfo.SandboxImageFix(c.cfg.SandboxImage) + ", or " + fix
	}
	return fmt.Errorf("no pod can start, because containerd's sandbox image %s is missing: %s (the pull failed: %w)", image, fix, c.pullErrors[image])
}

func (c *Checker) lacks(ctx context.Context, image string) bool {
	status, err := c.cfg.Runtime.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: image}, false)
	return err == nil && status.GetImage() == nil
}

func (c *Checker) startedSandboxSince(ctx context.Context, t time.Time) bool {
	sandboxes, _ := c.cfg.Runtime.ListPodSandbox(ctx, nil) // Without the list, no sandbox is known to have started.
	return slices.ContainsFunc(sandboxes, func(s *runtimeapi.PodSandbox) bool {
		return s.State == runtimeapi.PodSandboxState_SANDBOX_READY && s.CreatedAt > t.UnixNano()
	})
}

// Run pulls the sandbox image whenever Check misses it, until ctx ends. containerd would pull it for the first pod, but a
// node that is NotReady gets no pod.
func (c *Checker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case image := <-c.missing:
			err := c.obtain(ctx, image)
			c.mu.Lock()
			if c.pullErrors[image] == nil {
				c.pullErrors[image] = err
			}
			c.mu.Unlock()
			c.cfg.OnChange()
			delay.Sleep(ctx, pullRetryDelay)
		}
	}
}

// obtain waits for an archive to provide the image, and pulls it if none does.
func (c *Checker) obtain(ctx context.Context, image string) error {
	for imported := false; c.lacks(ctx, image); {
		if imported {
			return c.pull(ctx, image)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.cfg.ArchivesImported:
			imported = true
		case <-time.After(importPollInterval):
		}
	}
	return nil
}

func (c *Checker) pull(ctx context.Context, image string) error {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	_, err := c.cfg.Runtime.PullImage(ctx, &runtimeapi.ImageSpec{Image: image}, nil, nil)
	return err
}
