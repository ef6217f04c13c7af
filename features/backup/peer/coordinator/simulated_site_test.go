package coordinator

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// simulatedStorage stands in for the nodes' disks and for Ceph towards the provisioner.
type simulatedStorage struct {
	// holds belongs to the current leader.
	holds atomic.Pointer[Holds]
	// erased and kept have the handles that the provisioner has deleted, or has kept for a backup.
	erased, kept sync.Map
}

func (*simulatedStorage) Pools(context.Context, string) ([]disks.Pool, error) { return nil, nil }

func (*simulatedStorage) Volumes(context.Context, string) ([]disks.VolumeInfo, error) {
	return nil, nil
}

func (s *simulatedStorage) Call(_ context.Context, _, _ string, request, _ proto.Message) error {
	if deletion, ok := request.(*csi.DeleteVolumeRequest); ok {
		s.erased.Store(deletion.VolumeId, true)
	}
	return nil
}

func (s *simulatedStorage) keeps(pv *corev1.PersistentVolume) (bool, error) {
	kept, err := s.holds.Load().Keeps(pv)
	if kept {
		s.kept.Store(pv.Spec.CSI.VolumeHandle, true)
	}
	return kept, err
}

func (s *simulatedStorage) isErased(handle string) bool {
	_, erased := s.erased.Load(handle)
	return erased
}

func (s *simulatedStorage) Trash(string) disks.Trash { return simulatedCeph{s} }

// simulatedCeph is also the trash of each node. It keeps nothing, because a backup cannot read a volume in the trash.
type simulatedCeph struct{ storage *simulatedStorage }

func (c simulatedCeph) MoveToTrash(_ context.Context, handle string, _ disks.Binding) error {
	c.storage.erased.Store(handle, true)
	return nil
}

func (simulatedCeph) Trashed(context.Context) ([]disks.TrashedVolume, error) { return nil, nil }
func (simulatedCeph) Undelete(_ context.Context, handle string) error {
	return disks.ErasedError(handle)
}
func (simulatedCeph) Erase(context.Context, string) error { return nil }

func (simulatedCeph) Volumes(context.Context) ([]disks.VolumeInfo, error) { return nil, nil }

func (c simulatedCeph) Call(ctx context.Context, method string, request, response proto.Message) error {
	return c.storage.Call(ctx, "", method, request, response)
}

// RunJob does what a node does, with the leader's real barrier.
func (s *scenario) RunJob(ctx context.Context, node string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	ctx, backup := hostapi.WithCallingNode(ctx, node), job.Backup
	await := func() error {
		if backup.Barrier == "" {
			return ctx.Err()
		}
		_, err := s.leader.barriers.serve(ctx, sitebackup.BarrierRequest{Token: backup.Barrier})
		return err
	}
	s.step()
	if err := await(); err != nil {
		return nil, err
	}
	runPostHooks := sync.OnceFunc(s.runPreHooks(node, backup))
	defer runPostHooks()
	if err := await(); err != nil {
		return nil, err
	}
	s.step()
	if s.takeDisconnection() {
		return nil, errDisconnected
	}
	contents, captureErr := s.capture(backup)
	if err := await(); err != nil {
		return nil, err
	}
	runPostHooks()
	if err := await(); err != nil {
		return nil, err
	}
	if captureErr != nil {
		return nil, captureErr
	}
	s.step()
	return s.upload(ctx, backup, contents)
}

var errDisconnected = errors.New("the node has lost its connection")

func (s *scenario) takeDisconnection() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.disconnects {
		return false
	}
	s.disconnects, s.repeats = false, s.repeats+1
	return true
}

func (s *scenario) runPreHooks(node string, job *sitebackup.BackupJob) (runPostHooks func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var begun []*simulatedPod
	for _, pod := range s.pods {
		if !job.SkipHooks && pod.hasHooks && !pod.deleted && pod.node == node && slices.Contains(job.PodUIDs, pod.uid) {
			pod.hookRuns++
			pod.locks++
			begun = append(begun, pod)
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, pod := range begun {
			pod.locks--
		}
	}
}

// capture returns the content of each volume: its handle, followed by the pods whose pre hooks are not in effect. A node
// runs its post hooks as soon as it loses the leader, so such a capture can happen. It must not get into a set.
func (s *scenario) capture(job *sitebackup.BackupJob) (contents []string, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disturbs && len(job.Volumes) > 0 {
		s.disturbs, s.repeats = false, s.repeats+1
		return nil, sitebackup.ErrDisturbed
	}
	for _, v := range job.Volumes {
		content := v.Handle
		for _, pod := range s.pods {
			uses := slices.ContainsFunc(pod.volumes, func(used *simulatedVolume) bool { return used.handle == v.Handle })
			if uses && pod.needsHooks() && !pod.isLate && pod.locks != 1 {
				content += fmt.Sprintf(", captured while %d pre hooks of pod %s were in effect", pod.locks, pod.name)
			}
		}
		contents = append(contents, content)
	}
	return contents, nil
}

// upload stores each volume's content as its snapshot.
func (s *scenario) upload(ctx context.Context, job *sitebackup.BackupJob, contents []string) (results []sitebackup.VolumeResult, _ error) {
	for i, v := range job.Volumes {
		if s.storage.isErased(v.Handle) {
			return nil, errors.New("the volume has been erased")
		}
		snapshot := rand.Text()
		for _, name := range []string{"config", "snapshots/" + snapshot} {
			if err := s.Store.Put(ctx, "repositories/"+v.Repository+"/"+name, strings.NewReader(contents[i]), int64(len(contents[i]))); err != nil {
				return nil, err
			}
		}
		results = append(results, sitebackup.VolumeResult{Outcome: sitebackup.Saved, Data: sitebackup.Data{Snapshot: snapshot}})
	}
	return results, nil
}

// steppingSite reads the real API, and makes steps of the leader's own work.
type steppingSite struct {
	Site
	scenario *scenario
}

func (s steppingSite) stageState(ctx context.Context, dir string, withSupply bool) ([]string, error) {
	s.scenario.step()
	return s.scenario.stageState(ctx, dir, withSupply)
}

func (s steppingSite) stageHosts(context.Context, string) (map[string]string, error) {
	s.scenario.step()
	return nil, nil
}
