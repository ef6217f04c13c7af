package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// hungNFS is a volume plugin whose file system never responds.
type hungNFS struct {
	fakeNFS
	mountPoint string
}

func (s *hungNFS) Mount(context.Context, *kind.Volume) (kind.Location, error) {
	return kind.Location{Path: s.mountPoint}, nil
}

// A pod must be able to terminate while its subPath setup is blocked on an unresponsive server.
func TestSubPath_CancelOnHungVolume(t *testing.T) {
	prerequisite.Device(t, "/dev/fuse")
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer fuse.Close() // unblocks pending requests
	s := &hungNFS{mountPoint: t.TempDir()}
	if err := unix.Mount("silent", s.mountPoint, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse.Fd())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(s.mountPoint, unix.MNT_DETACH) })
	r := newRig(t)
	r.kinds = append(r.kinds, s)
	p := pod(v1.Volume{Name: "v", VolumeSource: v1.VolumeSource{NFS: &nfsSource}})
	p.Spec.Containers[0].VolumeMounts[0].SubPath = "sub"
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := r.Mounts(ctx, p, &p.Spec.Containers[0], emptyEnvLookup); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}
