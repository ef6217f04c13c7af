package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func (in inventory) addCephClient(name string, ready corev1.ConditionStatus) {
	in.nodes[name] = &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{cephapi.ClientLabel: "true"}},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
	}
}

func TestVolumes_CephVolumeGoesToTheNodeOfItsPod(t *testing.T) {
	for name, c := range map[string]struct {
		pods map[string]corev1.PodPhase // by node
		want string
	}{
		"unused":          {nil, "ready"},
		"in use":          {map[string]corev1.PodPhase{"unready": corev1.PodRunning}, "unready"},
		"node is down":    {map[string]corev1.PodPhase{"down": corev1.PodRunning}, "ready"},
		"pod initializes": {map[string]corev1.PodPhase{"unready": corev1.PodPending}, "unready"},
		"pod waits":       {map[string]corev1.PodPhase{"ready": corev1.PodPending, "unready": corev1.PodRunning}, "unready"},
	} {
		in := newInventory("data")
		in.pvs["data"].Spec.CSI.Driver = cephapi.Driver
		wantEqual(t, "outcome without a client", in.volumes()[0].Outcome, sitebackup.Failed)
		in.addCephClient("ready", corev1.ConditionTrue)
		in.addCephClient("unready", corev1.ConditionFalse)
		in.addCephClient("down", corev1.ConditionUnknown)
		for node, phase := range c.pods {
			pod := newPod(node, "data")
			pod.Spec.NodeName, pod.Status.Phase = node, phase
			in.pods = append(in.pods, podtable.FromPod(pod))
		}
		v := in.volumes()[0]
		wantEqual(t, name, [2]string{v.Node, string(v.Outcome)}, [2]string{c.want, ""})
	}
}

func TestGroupOf_OnlyHooksConnectDriversAndNodes(t *testing.T) {
	in, pod, remote := newInventory("a", "b", "c"), newPod("p", "a", "b", "c"), newPod("q", "a")
	in.pvs["a"].Spec.CSI.Driver, in.pvs["c"].Spec.CSI.Driver, pod.Status.Phase = cephapi.Driver, cephapi.Driver, corev1.PodRunning
	remote.Spec.NodeName, remote.Status.Phase = "n2", corev1.PodRunning
	in.addCephClient("n1", corev1.ConditionTrue)
	in.addCephClient("n2", corev1.ConditionTrue)
	in.pods = podtable.FromPods([]*corev1.Pod{pod, remote})
	wantEqual(t, "jobs without hooks", describeFirstGroup(in), "PVC shop/a and shop/c on node n1 [p]")

	pod.Annotations = map[string]string{"hook.backup.velero.io/command": "sync"}
	remote.Annotations = map[string]string{"post.hook.backup.tripod.dev/command": "sync"}
	in.pods = podtable.FromPods([]*corev1.Pod{pod, remote})
	wantEqual(t, "jobs", describeFirstGroup(in), "PVC shop/a and shop/c on node n1 [p], PVC shop/b on node n1 [], node n2 [q]")

	in.addCephClient("n2", corev1.ConditionUnknown)
	wantEqual(t, "jobs while n2 is down", describeFirstGroup(in), "PVC shop/a and shop/c on node n1 [p], PVC shop/b on node n1 []")
	wantText(t, in.hookNotes(in.volumes()[0]), "the hooks of pod shop/q were skipped, because its node is down")
}

// cephSite records the jobs of a run that may have only one at a time.
type cephSite struct {
	*fixture
	// A job can move a pod while the run looks for the next group, so inMu protects the inventory.
	inMu sync.Mutex
	in   inventory
	jobs []string
	// onJob returns the error of a job. Without an error, the node reports a failure for each volume.
	onJob func(sitebackup.Job) error
	// reason is that of the node's failures.
	reason string
}

func newCephSite(t *testing.T, names ...string) *cephSite {
	s := &cephSite{fixture: newFixture(t), in: newInventory(names...)}
	for _, pv := range s.in.pvs {
		pv.Spec.CSI.Driver = cephapi.Driver
	}
	s.in.addCephClient("n1", corev1.ConditionTrue)
	s.source = s
	return s
}

func (s *cephSite) nodesAndPods() (inventory, error) {
	s.inMu.Lock()
	defer s.inMu.Unlock()
	return s.in, nil
}

func (s *cephSite) RunJob(_ context.Context, node string, job sitebackup.Job, _ func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	s.jobs = append(s.jobs, fmt.Sprintf("%s:%d%v", node, len(job.Backup.Volumes), job.Backup.PodUIDs))
	return slices.Repeat([]sitebackup.VolumeResult{{Outcome: sitebackup.Failed, Reason: s.reason}}, len(job.Backup.Volumes)), s.onJob(job)
}

func (s *cephSite) runPodOn(node string, claims ...string) {
	pod := newPod("p", claims...)
	pod.Spec.NodeName, pod.Status.Phase = node, corev1.PodRunning
	s.inMu.Lock()
	defer s.inMu.Unlock()
	s.in.pods = []*podtable.Row{podtable.FromPod(pod)}
}

func (s *cephSite) save(volumes []*volume) string {
	b := &backupRun{coordinator: s.coordinator, session: session{Catalog: s.Catalog, executor: s}, progress: &progress{}}
	must(s.t, b.saveVolumes(s.t.Context(), volumes))
	return strings.Join(s.jobs, " ")
}

func TestSaveVolumes_CephGroupFollowsItsPod(t *testing.T) {
	s := newCephSite(t, "a", "b")
	volumes := s.in.volumes()
	volumes[1].Node = "n3"
	s.in.addCephClient("n2", corev1.ConditionTrue)
	s.runPodOn("n2", "a", "b")
	s.onJob = func(sitebackup.Job) error { s.runPodOn("n1", "a"); return nil }
	wantEqual(t, "jobs", s.save(volumes), "n2:2[p] n1:1[p]")
	wantText(t, volumes[0].Reason, "the node gave no reason")
	wantText(t, volumes[1].Reason, "the node gave no reason")
}

func TestSaveVolumes_RepeatsOnlyWhatAPodMayHaveDisturbed(t *testing.T) {
	for _, c := range []struct {
		name, handle string
		jobErr       error
		wantJobs     int
	}{
		{name: "a pod started", handle: "replicated/a", jobErr: sitebackup.ErrDisturbed, wantJobs: maxAttempts},
		{name: "a hook failed", handle: "shared/a", jobErr: errors.New("the hook failed"), wantJobs: 1},
		{name: "an upload from CephFS failed", handle: "shared/a", wantJobs: maxAttempts},
		{name: "another upload failed", handle: "replicated/a", wantJobs: 1},
	} {
		s := newCephSite(t, "a")
		s.in.pvs["a"].Spec.CSI.VolumeHandle = c.handle
		s.onJob = func(sitebackup.Job) error { return c.jobErr }
		volumes := s.in.volumes()
		s.save(volumes)
		wantEqual(t, c.name+": jobs", len(s.jobs), c.wantJobs)
		wantEqual(t, c.name+": outcome", volumes[0].Outcome, sitebackup.Failed)
	}
}

func TestSaveVolumes_AsksForACopyAfterCephFSHasDeniedAFile(t *testing.T) {
	for _, c := range []struct{ name, handle, reason, want string }{
		{name: "denied", handle: "shared/a", reason: "restic cannot save the volume (permission denied)", want: "[false true true true]"},
		{name: "another failure", handle: "shared/a", reason: "restic cannot save the volume (out of memory)", want: "[false false false false]"},
		{name: "not on CephFS", handle: "replicated/a", reason: "restic cannot save the volume (permission denied)", want: "[false]"},
	} {
		s := newCephSite(t, "a")
		s.in.pvs["a"].Spec.CSI.VolumeHandle, s.reason = c.handle, c.reason
		var copies []bool
		s.onJob = func(job sitebackup.Job) error { copies = append(copies, job.Backup.Volumes[0].Copy); return nil }
		s.save(s.in.volumes())
		wantEqual(t, c.name, fmt.Sprint(copies), c.want)
	}
}

func TestCheckNotMoved_AllowsSharedVolumesAndNodesThatAreDown(t *testing.T) {
	s := newCephSite(t, "a")
	v := s.in.volumes()[0]
	s.runPodOn("n2", "a")
	s.in.addCephClient("n2", corev1.ConditionUnknown)
	must(t, s.in.checkNotMoved(v))
	s.in.addCephClient("n2", corev1.ConditionTrue)
	v.AccessModes = []string{string(corev1.ReadWriteMany)}
	must(t, s.in.checkNotMoved(v))
}

func TestSaveVolumes_WaitsForCephOnlyOnce(t *testing.T) {
	s := newCephSite(t, "a", "b", "c")
	s.in.pvs["c"] = newInventory("c").pvs["c"]
	s.onJob = func(job sitebackup.Job) error {
		if job.Driver == cephapi.Driver {
			return operation.ErrNoCephAnswer
		}
		return errors.New("the local job ran")
	}
	volumes := s.in.volumes()
	wantEqual(t, "jobs", s.save(volumes), "n1:1[] n1:1[]")
	wantText(t, volumes[1].Reason, operation.ErrNoCephAnswer.Error())
	wantText(t, volumes[2].Reason, "the local job ran")
}

func TestNodeForCeph_VariesAmongSchedulableNodes(t *testing.T) {
	s := newCephSite(t, "a")
	v := s.in.volumes()[0]
	s.in.nodes["n1"].Spec.Unschedulable = true
	wantEqual(t, "only a cordoned node", s.in.nodeForCeph(v, ""), "n1")
	s.in.addCephClient("n2", corev1.ConditionTrue)
	s.in.addCephClient("n3", corev1.ConditionTrue)
	chosen := map[string]bool{}
	for set := range 20 {
		chosen[s.in.nodeForCeph(v, fmt.Sprint(set))] = true
	}
	wantEqual(t, "chosen nodes", fmt.Sprint(chosen), "map[n2:true n3:true]")
}
