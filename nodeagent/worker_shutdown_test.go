package nodeagent

import (
	"context"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// callRecordingStorage is a kind of volume that writes to the host's log what is done with the volume of one pod.
type callRecordingStorage struct {
	h   *host
	pod types.UID
}

func (s callRecordingStorage) log(uid types.UID, what string) error {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if uid == s.pod {
		s.h.note("%s", what)
	}
	return nil
}

func (callRecordingStorage) Is(v *kind.Volume) bool { return v.Source != nil && v.Source.CSI != nil }
func (callRecordingStorage) Pods() []types.UID      { return nil }

func (s callRecordingStorage) Mount(_ context.Context, v *kind.Volume) (kind.Location, error) {
	return kind.Location{Path: v.Dir}, s.log(v.Pod.UID, "mounted")
}

func (s callRecordingStorage) Release(_ context.Context, uid types.UID) error {
	return s.log(uid, "unmounted")
}

func TestClose_VolumesAreUnmountedBeforeTheNextStage(t *testing.T) {
	h := newHost(t)
	n, db, storage := agentOn(t, h, t.TempDir()), podOf("db", "-/-/-/-"), podOf("storage", "-/-/-/-")
	n.volumes = volumes.New(n.cfg.RootDir+"/pods", n.cfg.Client, nil, n.env.facts, n.cfg.Logger, callRecordingStorage{h, db.UID})
	n.parts[0] = n.volumes
	n.rewire()
	db.Spec.RestartPolicy, storage.Spec.RestartPolicy, storage.Spec.Priority = v1.RestartPolicyAlways, v1.RestartPolicyAlways, new(int32(1000))
	db.Spec.Volumes = []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: "csi.example.com"}}}}
	db.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "data", MountPath: "/data"}}
	n.startPods(h, storage, db)
	h.took()
	n.Close(t.Context(), time.Minute)
	c := db.Spec.Containers[0].Name
	if got, want := h.took(), "db-"+c+" stopped, unmounted, storage-"+c+" stopped"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	n.Open()
	poll.Until(n.t, 30*time.Second, "the volume is mounted again after the shutdown was cancelled", func() bool { return h.calls("mounted") > 0 })
}
