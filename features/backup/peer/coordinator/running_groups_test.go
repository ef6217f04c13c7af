package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// timedSite has nodes whose jobs take the time of their first volume, or else a second. It needs a synctest bubble.
type timedSite struct {
	*fixture
	in        inventory
	durations map[string]time.Duration
	// hung jobs report no progress, and those of large volumes fail beside another job.
	hung  []string
	large string

	mu      sync.Mutex
	began   time.Time
	ended   map[string]time.Duration
	running map[string]int
	most    int // on one node
}

func newTimedSite(names ...string) *timedSite {
	return &timedSite{in: newInventory(names...), durations: map[string]time.Duration{}, ended: map[string]time.Duration{}, running: map[string]int{}}
}

func (s *timedSite) nodesAndPods() (inventory, error) { return s.in, nil }

func (s *timedSite) RunJob(ctx context.Context, node string, job sitebackup.Job, report func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	v := job.Backup.Volumes[0]
	s.mu.Lock()
	s.running[node]++
	s.most = max(s.most, s.running[node])
	isAlone := s.running[node] == 1
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running[node]--
		s.ended[v.Name] = time.Since(s.began)
	}()
	if v.Name == s.large && !isAlone {
		return nil, errors.New("the pool has no space for the copy")
	}
	var progress sitebackup.Progress
	for left := max(s.durations[v.Name], time.Second); left > 0; left -= slowAfter / 2 {
		if !slices.Contains(s.hung, v.Name) {
			progress.Bytes++
		}
		report(progress)
		if !delay.Sleep(ctx, min(left, slowAfter/2)) {
			return nil, context.Cause(ctx)
		}
	}
	saved := sitebackup.VolumeResult{Outcome: sitebackup.Saved, Data: sitebackup.Data{Snapshot: "1"}}
	return []sitebackup.VolumeResult{saved}, s.Store.Put(ctx, "repositories/"+v.Repository+"/snapshots/1", strings.NewReader("1"), 1)
}

// save returns the reason for each volume that was not saved.
func (s *timedSite) save(t *testing.T) (failures string) {
	synctest.Test(t, func(t *testing.T) {
		s.fixture, s.began = newFixture(t), time.Now()
		s.source = s
		volumes := s.in.volumes()
		b := &backupRun{coordinator: s.coordinator, session: session{Catalog: s.Catalog, executor: s}, progress: &progress{}}
		must(t, b.saveVolumes(t.Context(), volumes))
		for _, v := range volumes {
			if v.Outcome != sitebackup.Saved {
				failures += v.Name + ": " + v.Reason
			}
		}
	})
	return failures
}

func TestProperty_OneSlowVolumeDelaysNoOther(t *testing.T) {
	property.Check(t, 15, func(r *rapid.T) {
		var names []string
		for i := range rapid.IntRange(2, 12).Draw(r, "volumes") {
			names = append(names, fmt.Sprint("v", i))
		}
		s, slow := newTimedSite(names...), rapid.SampledFrom(names).Draw(r, "slow")
		for _, name := range names {
			node := fmt.Sprint("n", rapid.IntRange(1, 6).Draw(r, "node"))
			s.in.nodes[node] = &corev1.Node{}
			s.in.pvs[name].Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0] = node
		}
		s.durations[slow] = time.Duration(rapid.IntRange(1, 30).Draw(r, "hours")) * time.Hour
		if failures := s.save(t); failures != "" || s.most > maxWorkingGroupsPerNode {
			r.Fatalf("got the failures %q and %d jobs on one node, want none and at most %d", failures, s.most, maxWorkingGroupsPerNode)
		}
		for _, name := range names {
			if limit := slowAfter + time.Duration(len(names))*time.Second; name != slow && s.ended[name] > limit {
				r.Fatalf("got %s saved after %v, want at most %v", name, s.ended[name], limit)
			}
		}
	})
}

// Jobs that wait, as in a hook, delay the others only by the time that it takes to notice that, up to the limit of a node.
func TestProperty_WaitingJobsHoldNoOtherBack(t *testing.T) {
	property.Check(t, 15, func(r *rapid.T) {
		var names, hung []string
		nodeOf, hungOn := map[string]string{}, map[string]int{}
		for i := range rapid.IntRange(1, 4).Draw(r, "nodes") {
			node := fmt.Sprint("n", i)
			hungOn[node] = rapid.IntRange(2, maxGroupsPerNode+1).Draw(r, "waiting jobs")
			for j := range hungOn[node] + 1 {
				name := fmt.Sprintf("v%d-%d", j, i)
				if names, nodeOf[name] = append(names, name), node; j < hungOn[node] {
					hung = append(hung, name)
				}
			}
		}
		s := newTimedSite(names...)
		s.hung = hung
		for name, node := range nodeOf {
			s.in.nodes[node] = &corev1.Node{}
			s.in.pvs[name].Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0] = node
			if slices.Contains(hung, name) {
				s.durations[name] = time.Hour
			}
		}
		if failures := s.save(t); failures != "" || s.most > maxGroupsPerNode {
			r.Fatalf("got the failures %q and %d jobs on one node, want none and at most %d", failures, s.most, maxGroupsPerNode)
		}
		for name, node := range nodeOf {
			limit := time.Duration(hungOn[node]+1) * (slowAfter + time.Second)
			if !slices.Contains(hung, name) && hungOn[node] < maxGroupsPerNode && s.ended[name] > limit {
				r.Fatalf("got %s saved after %v, want at most %v", name, s.ended[name], limit)
			}
		}
	})
}

func TestSaveVolumes_OneNamespaceDoesNotOccupyANode(t *testing.T) {
	s := newTimedSite("a", "b", "c", "other")
	s.in.claims[3].Namespace = "web"
	s.durations = map[string]time.Duration{"a": time.Hour, "b": time.Hour, "c": time.Hour}
	wantEqual(t, "failures", s.save(t), "")
	wantEqual(t, "the end of the other namespace's job", s.ended["other"], slowAfter+time.Second)
	wantEqual(t, "jobs on the node", s.most, maxWorkingGroupsPerNode)
}

func TestSaveVolumes_RepeatsAloneWhatFailedBesideASlowJob(t *testing.T) {
	s := newTimedSite("a", "b", "c")
	s.durations["a"], s.large = time.Hour, "b"
	wantEqual(t, "failures", s.save(t), "")
	wantEqual(t, "ends", [2]time.Duration{s.ended["b"], s.ended["c"]}, [2]time.Duration{time.Hour + time.Second, slowAfter + time.Second})
}

func TestSaveVolumes_GivesAPodOneJobAtATime(t *testing.T) {
	s, pod := newTimedSite("a", "b"), newPod("p", "a", "b")
	s.durations["a"], s.in.pvs["b"].Spec.CSI.Driver, pod.Status.Phase = time.Hour, cephapi.Driver, corev1.PodRunning
	s.in.addCephClient("n1", corev1.ConditionTrue)
	s.in.pods = podtable.FromPods([]*corev1.Pod{pod})
	wantEqual(t, "failures", s.save(t), "")
	wantEqual(t, "jobs on the node", s.most, 1)
}

func TestSaveVolumes_GivesUpAJobWithoutProgress(t *testing.T) {
	s := newTimedSite("a", "b")
	s.durations, s.hung = map[string]time.Duration{"a": 100 * time.Hour, "b": 20 * time.Hour}, []string{"a"}
	wantEqual(t, "failures", s.save(t), "a: "+errStalled.Error())
	wantEqual(t, "the end of the hung job", s.ended["a"], stallLimit)
}
