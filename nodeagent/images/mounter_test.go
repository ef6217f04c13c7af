package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	introspectionapi "github.com/containerd/containerd/api/services/introspection/v1"
	snapshotsapi "github.com/containerd/containerd/api/services/snapshots/v1"
	"github.com/containerd/containerd/api/types"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// runtime is a containerd with one image, "x", that its snapshotter "second" has
// unpacked to dirs, the topmost layer first.
type runtime struct {
	internalapi.ImageManagerService
	introspectionapi.IntrospectionClient
	snapshotsapi.SnapshotsClient
	dirs  []string
	views map[string]bool
}

func (r *runtime) ImageStatus(_ context.Context, i *runtimeapi.ImageSpec, _ bool) (*runtimeapi.ImageStatusResponse, error) {
	if i.Image != "x" {
		return &runtimeapi.ImageStatusResponse{}, nil
	}
	return &runtimeapi.ImageStatusResponse{Image: &runtimeapi.Image{Id: "id"}, Info: map[string]string{"info": `{"chainID":"top"}`}}, nil
}

func (r *runtime) Plugins(context.Context, *introspectionapi.PluginsRequest, ...grpc.CallOption) (*introspectionapi.PluginsResponse, error) {
	return &introspectionapi.PluginsResponse{Plugins: []*introspectionapi.Plugin{{ID: "broken", InitErr: status.New(codes.Unavailable, "not loaded").Proto()}, {ID: "first"}, {ID: "second"}}}, nil
}

func (r *runtime) Stat(_ context.Context, q *snapshotsapi.StatSnapshotRequest, _ ...grpc.CallOption) (*snapshotsapi.StatSnapshotResponse, error) {
	switch {
	case q.Snapshotter == "broken":
		return nil, status.Error(codes.Unavailable, "not loaded")
	case q.Snapshotter != "second" || q.Key != "top":
		return nil, status.Error(codes.NotFound, q.Key)
	}
	return &snapshotsapi.StatSnapshotResponse{}, nil
}

func (r *runtime) View(_ context.Context, q *snapshotsapi.ViewSnapshotRequest, _ ...grpc.CallOption) (*snapshotsapi.ViewSnapshotResponse, error) {
	if r.views[q.Key] {
		return nil, status.Error(codes.AlreadyExists, q.Key)
	}
	if q.Labels["containerd.io/gc.root"] == "" {
		return nil, errors.New("containerd would collect it as garbage")
	}
	r.views[q.Key] = true
	m := &types.Mount{Type: "bind", Source: r.dirs[0], Options: []string{"ro", "rbind"}}
	if len(r.dirs) > 1 {
		m = &types.Mount{Type: "overlay", Source: "overlay", Options: []string{"index=off", "lowerdir=" + strings.Join(r.dirs, ":")}}
	}
	return &snapshotsapi.ViewSnapshotResponse{Mounts: []*types.Mount{m}}, nil
}

func (r *runtime) Remove(_ context.Context, q *snapshotsapi.RemoveSnapshotRequest, _ ...grpc.CallOption) (*emptypb.Empty, error) {
	if !r.views[q.Key] {
		return nil, status.Error(codes.NotFound, q.Key)
	}
	delete(r.views, q.Key)
	return &emptypb.Empty{}, nil
}

func TestMountShowsAllLayersReadOnly(t *testing.T) {
	prerequisite.Root(t)
	for _, layers := range []int{1, 2, 120} {
		t.Run(fmt.Sprint(layers), func(t *testing.T) {
			// The names of so many layers do not fit the page that mount(2) reads.
			root := filepath.Join(t.TempDir(), "io.containerd.snapshotter.v1.overlayfs", "snapshots")
			r := &runtime{views: map[string]bool{}}
			for i := range layers {
				d := filepath.Join(root, fmt.Sprint(i), "fs")
				if err := os.MkdirAll(d, 0o755); err != nil {
					t.Fatal(err)
				}
				for _, name := range []string{"shared", fmt.Sprint(i)} {
					if err := os.WriteFile(filepath.Join(d, name), []byte(fmt.Sprint(i)), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				r.dirs = append(r.dirs, d)
			}
			m := &Mounter{images: r, plugins: r, snapshots: r}
			fs, err := m.Find(context.Background(), "x")
			if err != nil || fs != (RootFS{Image: "id", Snapshotter: "second", ChainID: "top"}) {
				t.Fatalf("found %+v, %v", fs, err)
			}
			dir := t.TempDir()
			r.views[dir] = true // by one that was killed
			if err := m.Mount(context.Background(), fs, dir); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
			for name, want := range map[string]string{"shared": "0", "0": "0", fmt.Sprint(layers - 1): fmt.Sprint(layers - 1)} {
				if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(b) != want {
					t.Errorf("%s: %q, %v", name, b, err)
				}
			}
			if err := os.WriteFile(filepath.Join(dir, "new"), nil, 0o644); !errors.Is(err, unix.EROFS) {
				t.Errorf("writing: %v", err)
			}
			for range 2 {
				if err := m.Release(context.Background(), fs.Snapshotter, dir); err != nil || len(r.views) != 0 {
					t.Errorf("released: %v, left %v", err, r.views)
				}
			}
		})
	}
	if _, err := (&Mounter{images: &runtime{}}).Find(context.Background(), "gone"); err == nil {
		t.Error("an image that is not there was found")
	}
}
