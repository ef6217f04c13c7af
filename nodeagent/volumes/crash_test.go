package volumes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// crashingPlugin simulates a noded crash after a volume has been partly set up.
type crashingPlugin struct{ *fakeNFS }

func (e crashingPlugin) Mount(ctx context.Context, v *kind.Volume) (kind.Location, error) {
	p, err := e.fakeNFS.Mount(ctx, v)
	return p, errors.Join(err, errors.New("simulated crash"))
}

// After a crash at any point of the volume setup, the restarted noded must find and tear down all volumes and preserve
// the host's files.
func TestRelease_AfterCrashDuringSetup(t *testing.T) {
	ctx := context.Background()
	for last := range 6 { // the number of volumes that are set up before the crash
		for _, started := range []bool{false, true} {
			t.Run(fmt.Sprintf("after %d, started %v", last, started), func(t *testing.T) {
				r, data, image := newRig(t), t.TempDir(), t.TempDir()
				writeTestFile(t, data+"/precious")
				r.objects.sec["s"] = map[string][]byte{"k": []byte("x")}
				r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: data}})
				s := r.addFakeNFS(t)
				all := []v1.Volume{
					{Name: "secret", VolumeSource: v1.VolumeSource{Secret: &v1.SecretVolumeSource{SecretName: "s"}}},
					{Name: "memory", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory}}},
					claimVolume("c"),
					{Name: "host", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: data}}},
					{Name: "image", VolumeSource: v1.VolumeSource{Image: &v1.ImageVolumeSource{Reference: image}}},
				}
				p := pod(slices.Insert(all, last, v1.Volume{Name: "last", VolumeSource: v1.VolumeSource{NFS: &nfsSource}})...)
				for i := range p.Spec.Containers[0].VolumeMounts {
					if m := &p.Spec.Containers[0].VolumeMounts[i]; m.Name == "host" || m.Name == "memory" {
						m.SubPath = "sub"
					}
				}
				if started { // crash at the container start instead, after the pod was prepared
					if err := r.Prepare(ctx, p); err != nil {
						t.Fatal(err)
					}
				}
				r.kinds[len(r.kinds)-1] = crashingPlugin{s}
				err := r.Prepare(ctx, p)
				if started {
					_, err = r.Container(ctx, p, &p.Spec.Containers[0], emptyEnvLookup)
				}
				if err == nil {
					t.Fatal("got no error, want the simulated crash")
				}
				next := New(r.root, nil, r.images, nil, slog.New(slog.DiscardHandler), s)
				if got := next.Pods(); len(got) != 1 || got[0] != p.UID {
					t.Fatalf("got pods %v after the restart, want the crashed pod", got)
				}
				if err := next.Release(ctx, p.UID); err != nil {
					t.Fatal(err)
				}
				if left := must(mounts.Below(r.root)); len(left) > 0 || len(next.Pods()) > 0 || len(r.images.held) > 0 {
					t.Errorf("got mounts %q, pods %v and images %q, want none", left, next.Pods(), r.images.held)
				}
				if _, err := os.Stat(data + "/precious"); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
