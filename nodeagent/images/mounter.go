package images

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	introspectionapi "github.com/containerd/containerd/api/services/introspection/v1"
	snapshotsapi "github.com/containerd/containerd/api/services/snapshots/v1"
	"github.com/containerd/containerd/api/types"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

const mountTimeout = 2 * time.Minute // of all that one call asks of containerd

// RootFS names the unpacked file system of an image in containerd.
type RootFS struct {
	Image       string // the runtime's ID of the image
	Snapshotter string // has the layers
	ChainID     string // the snapshot of the topmost layer

	Users userns.Range // of the pod that is to see it as its own; the caller sets it
}

// Mounter mounts file systems of images that are present, without a container.
// CRI does so since containerd 2.1 only, so it asks containerd's own services,
// which every version has behind the same socket. It is safe for concurrent
// use on different directories.
type Mounter struct {
	images    internalapi.ImageManagerService
	plugins   introspectionapi.IntrospectionClient
	snapshots snapshotsapi.SnapshotsClient
}

// NewMounter makes a Mounter for the images that svc names; conn leads to the
// containerd that has them.
func NewMounter(svc internalapi.ImageManagerService, conn grpc.ClientConnInterface) *Mounter {
	return &Mounter{images: svc, plugins: introspectionapi.NewIntrospectionClient(conn), snapshots: snapshotsapi.NewSnapshotsClient(conn)}
}

// call bounds calls to containerd, in the namespace that CRI's images are in.
func call(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io"), mountTimeout)
}

// Find returns the file system of an image by the image's name or ID.
func (m *Mounter) Find(ctx context.Context, image string) (RootFS, error) {
	ctx, cancel := call(ctx)
	defer cancel()
	st, err := m.images.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: image}, true)
	if err != nil {
		return RootFS{}, fmt.Errorf("image %q: %w", image, err)
	}
	if st.GetImage() == nil {
		return RootFS{}, fmt.Errorf("image %q is not present any more", image)
	}
	var info struct {
		ChainID string `json:"chainID"`
	}
	_ = json.Unmarshal([]byte(st.Info["info"]), &info) // another runtime's is of another form
	if info.ChainID == "" {
		return RootFS{}, fmt.Errorf("the runtime does not report the layers of image %q: image volumes require containerd", image)
	}
	list, err := m.plugins.Plugins(ctx, &introspectionapi.PluginsRequest{Filters: []string{"type==io.containerd.snapshotter.v1"}})
	if err != nil {
		return RootFS{}, fmt.Errorf("containerd's snapshotters: %w", err)
	}
	for _, p := range list.Plugins {
		if p.InitErr != nil { // not for this host
			continue
		}
		_, err := m.snapshots.Stat(ctx, &snapshotsapi.StatSnapshotRequest{Snapshotter: p.ID, Key: info.ChainID})
		if err == nil {
			return RootFS{Image: st.Image.Id, Snapshotter: p.ID, ChainID: info.ChainID}, nil
		}
		if status.Code(err) != codes.NotFound {
			return RootFS{}, fmt.Errorf("image %q in containerd's snapshotter %s: %w", image, p.ID, err)
		}
	}
	return RootFS{}, fmt.Errorf("image %q is not unpacked: remove it from the runtime, and pull or import it again", image)
}

// Mount mounts fs read-only on the directory dir. containerd keeps the layers,
// even if the image is removed or the host starts anew, until Release is called
// with the same dir.
func (m *Mounter) Mount(ctx context.Context, fs RootFS, dir string) error {
	if err := m.Release(ctx, fs.Snapshotter, dir); err != nil { // of a mount that was cut short
		return err
	}
	ctx, cancel := call(ctx)
	defer cancel()
	view, err := m.snapshots.View(ctx, &snapshotsapi.ViewSnapshotRequest{Snapshotter: fs.Snapshotter, Key: dir, Parent: fs.ChainID,
		Labels: map[string]string{"containerd.io/gc.root": time.Now().UTC().Format(time.RFC3339)}})
	if err != nil {
		return fmt.Errorf("snapshot of image %s: %w", fs.Image, err)
	}
	for _, mt := range view.Mounts {
		if err := fs.Users.Mount(layersOf(mt), dir, func() error { return mount(mt, dir) }); err != nil {
			return fmt.Errorf("mount image %s on %s: %w", fs.Image, dir, err)
		}
	}
	return nil
}

// Release lets containerd forget what was mounted on dir, which must not be
// mounted any more. It is idempotent.
func (m *Mounter) Release(ctx context.Context, snapshotter, dir string) error {
	ctx, cancel := call(ctx)
	defer cancel()
	_, err := m.snapshots.Remove(ctx, &snapshotsapi.RemoveSnapshotRequest{Snapshotter: snapshotter, Key: dir})
	if err != nil && status.Code(err) != codes.NotFound {
		return fmt.Errorf("remove snapshot %s: %w", dir, err)
	}
	return nil
}

// layersOf is the directory that has all files of a snapshot.
func layersOf(m *types.Mount) string {
	for _, o := range m.Options {
		if lower, ok := strings.CutPrefix(o, "lowerdir="); ok {
			first, _, _ := strings.Cut(lower, ":")
			return filepath.Dir(filepath.Dir(first))
		}
	}
	return m.Source
}

// mount mounts on dir what containerd names for a snapshot, read-only.
func mount(m *types.Mount, dir string) error {
	bind := false
	var options []string
	for _, o := range m.Options {
		switch o {
		case "ro":
		case "bind", "rbind":
			bind = true
		default:
			options = append(options, o)
		}
	}
	if bind { // becomes read-only in a second step only
		if err := unix.Mount(m.Source, dir, "", unix.MS_BIND, ""); err != nil {
			return err
		}
		return unix.Mount("", dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	data := strings.Join(options, ",")
	if strings.Contains(data, "lowerdir=") && len(data) >= os.Getpagesize() {
		// The kernel reads one page. Many layers fit when the directory they all lie in is named by its descriptor.
		parent := layersOf(m)
		f, err := os.Open(parent)
		if err != nil {
			return err
		}
		defer f.Close()
		data = strings.ReplaceAll(data, parent+"/", fmt.Sprintf("/proc/self/fd/%d/", f.Fd()))
	}
	return unix.Mount(m.Source, dir, m.Type, unix.MS_RDONLY, data)
}
