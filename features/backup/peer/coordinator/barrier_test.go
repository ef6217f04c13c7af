package coordinator

import (
	"context"
	"errors"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// failingCephJob fails the job on Ceph after some rounds of the barrier. The local job passes them all if it can.
type failingCephJob struct {
	*cephSite
	rounds int
}

func (s failingCephJob) RunJob(ctx context.Context, node string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	for round := 0; round < barrierRounds && job.Backup.Barrier != ""; round++ {
		if job.Driver == cephapi.Driver && round == s.rounds {
			break
		}
		if _, err := s.barriers.serve(hostapi.WithCallingNode(ctx, node), sitebackup.BarrierRequest{Token: job.Backup.Barrier}); err != nil {
			return nil, err
		}
	}
	if job.Driver == cephapi.Driver {
		return nil, errors.New("the Ceph job broke")
	}
	return []sitebackup.VolumeResult{{Outcome: sitebackup.Failed, Reason: "the local job reached its upload"}}, nil
}

func TestSaveVolumes_FailedJobAffectsItsGroupOnlyBetweenTheHooks(t *testing.T) {
	const alone, together = "the local job reached its upload", "the job of PVC shop/a on node n1 failed: the Ceph job broke"
	for rounds, want := range []string{alone, together, together, together, alone} {
		s, pod := newCephSite(t, "a", "b"), newPod("p", "a", "b")
		pod.Annotations, pod.Status.Phase = map[string]string{"pre" + sitebackup.HookDomain + "command": "lock"}, corev1.PodRunning
		s.in.pvs["b"], s.in.pods = newInventory("b").pvs["b"], []*podtable.Row{podtable.FromPod(pod)}
		volumes, opened := s.in.volumes(), session{Catalog: s.Catalog, executor: failingCephJob{cephSite: s, rounds: rounds}}
		b := &backupRun{coordinator: s.coordinator, session: opened, progress: &progress{}}
		must(t, b.saveVolumes(t.Context(), volumes))
		wantEqual(t, fmt.Sprint("reasons after ", rounds, " rounds"), [2]string{volumes[0].Reason, volumes[1].Reason}, [2]string{"the Ceph job broke", want})
	}
}

func TestBarriers_AdmitOnlyTheJobsNodeAndShareWarnings(t *testing.T) {
	var s barriers
	_, tokens := s.join([]string{"n1", "n2"})
	call := func(node, token, warning string) (sitebackup.BarrierResult, error) {
		return s.serve(hostapi.WithCallingNode(t.Context(), node), sitebackup.BarrierRequest{Token: token, Warning: warning})
	}
	for _, token := range []string{tokens[0], "unknown"} {
		_, err := call("n2", token, "")
		wantText(t, err, "no running backup job")
	}
	_, err := s.arrive("n1", sitebackup.BarrierRequest{Token: tokens[0], Warning: "skipped on n1"})
	must(t, err)
	result, err := call("n2", tokens[1], "skipped on n2")
	must(t, err)
	wantEqual(t, "warnings", fmt.Sprint(result.Warnings), "[skipped on n1]")
}

// failingHookJob fails the job without volumes after some rounds of the barrier.
type failingHookJob struct {
	*cephSite
	rounds int
}

func (s failingHookJob) RunJob(ctx context.Context, node string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	for round := 0; round < barrierRounds && job.Backup.Barrier != ""; round++ {
		if len(job.Backup.Volumes) == 0 && round == s.rounds {
			return nil, errors.New("the hook job broke")
		}
		if _, err := s.barriers.serve(hostapi.WithCallingNode(ctx, node), sitebackup.BarrierRequest{Token: job.Backup.Barrier}); err != nil {
			return nil, err
		}
	}
	return []sitebackup.VolumeResult{{Outcome: sitebackup.Failed, Reason: "the job reached its upload"}}, nil
}

func TestSaveVolumes_SkipsTheHooksOfANodeThatCannotBeginThem(t *testing.T) {
	for name, c := range map[string]struct {
		rounds       int
		reason, note string
	}{
		"the node refuses the job": {reason: "the job reached its upload", note: "node n2 cannot run them (the hook job broke)"},
		"a pre hook fails":         {rounds: 1, reason: "the job of node n2 failed: the hook job broke"},
	} {
		s := newCephSite(t, "a")
		s.in.addCephClient("n2", corev1.ConditionTrue)
		s.in.claims[0].Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
		for _, node := range []string{"n1", "n2"} {
			pod := newPod("on-"+node, "a")
			pod.Annotations = map[string]string{"pre" + sitebackup.HookDomain + "command": "lock"}
			pod.Spec.NodeName, pod.Status.Phase = node, corev1.PodRunning
			s.in.pods = append(s.in.pods, podtable.FromPod(pod))
		}
		volumes, opened := s.in.volumes(), session{Catalog: s.Catalog, executor: failingHookJob{cephSite: s, rounds: c.rounds}}
		b := &backupRun{coordinator: s.coordinator, session: opened, progress: &progress{}}
		must(t, b.saveVolumes(t.Context(), volumes))
		wantEqual(t, name+": reason", volumes[0].Reason, c.reason)
		wantEqual(t, name+": has a note", len(volumes[0].notes) > 0, c.note != "")
		wantText(t, volumes[0].notes, c.note)
	}
}
