package workloads

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	appslisters "k8s.io/client-go/listers/apps/v1"
	"k8s.io/client-go/tools/cache"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func at(minute int) time.Time { return time.Date(2030, 1, 1, 0, minute, 0, 0, time.UTC) }

func meta(name, ownerKind string) metav1.ObjectMeta {
	m := metav1.ObjectMeta{Namespace: "shop", Name: name, UID: "uid"}
	if ownerKind != "" {
		m.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: ownerKind, Name: "web", Controller: new(true)}}
	}
	return m
}

func waitingPod(ownerKind, node, reason string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: meta("web-0", ownerKind), Spec: corev1.PodSpec{NodeName: node}, Status: corev1.PodStatus{
		Phase:             corev1.PodPending,
		ContainerStatuses: []corev1.ContainerStatus{{Name: "app", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}}},
	}}
}

// restartedPod is ready, and has last exited at the given minute after a run of the given minutes.
func restartedPod(ownerKind string, restarts, exited, run int) *corev1.Pod {
	exit := &corev1.ContainerStateTerminated{ExitCode: 7, StartedAt: metav1.NewTime(at(exited - run)), FinishedAt: metav1.NewTime(at(exited))}
	return &corev1.Pod{ObjectMeta: meta("web-0", ownerKind), Spec: corev1.PodSpec{NodeName: "up"}, Status: corev1.PodStatus{
		Phase:             corev1.PodRunning,
		Conditions:        []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: exit.FinishedAt}},
		ContainerStatuses: []corev1.ContainerStatus{{Name: "app", RestartCount: int32(restarts), LastTerminationState: corev1.ContainerState{Terminated: exit}}},
	}}
}

// deployment returns a cluster with the Deployment shop/web and the given pods.
func deployment(desired, available int, pods ...*corev1.Pod) Cluster {
	indexer := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	if err := indexer.Add(&appsv1.ReplicaSet{ObjectMeta: meta("web", "Deployment")}); err != nil {
		panic(err)
	}
	return Cluster{
		Deployments: []*appsv1.Deployment{{
			ObjectMeta: meta("web", ""), Spec: appsv1.DeploymentSpec{Replicas: new(int32(desired))},
			Status: appsv1.DeploymentStatus{AvailableReplicas: int32(available)},
		}},
		ReplicaSets: appslisters.NewReplicaSetLister(indexer), Pods: podtable.FromPods(pods), DownNodes: sets.New("down"),
	}
}

// daemonSet returns a cluster with the DaemonSet shop/web, which lacks its pod on each of the nodes.
func daemonSet(available int32, nodes ...string) Cluster {
	var pods []*corev1.Pod
	for _, node := range nodes {
		pods = append(pods, waitingPod("DaemonSet", node, ""))
	}
	c := deployment(0, 0, pods...)
	status := appsv1.DaemonSetStatus{DesiredNumberScheduled: available + int32(len(nodes)), NumberAvailable: available}
	c.DaemonSets, c.OffNodes = []*appsv1.DaemonSet{{ObjectMeta: meta("web", ""), Status: status}}, sets.New("off")
	return c
}

// check runs a check each minute, and returns the last state and the minutes at which the number of warnings changed.
func check(minutes int, cluster func(minute int) Cluster) (s State, changes []int) {
	for m := range minutes {
		before := len(s.Warnings())
		if s = s.Next(cluster(m), at(m)); len(s.Warnings()) != before {
			changes = append(changes, m)
		}
	}
	return s, changes
}

func TestState_WhenWarningsBeginAndEnd(t *testing.T) {
	until := func(end, m, before, after int) int {
		if m < end {
			return before
		}
		return after
	}
	for name, c := range map[string]struct {
		cluster func(m int) Cluster
		want    []int
	}{
		"unavailable, then repaired":    {func(m int) Cluster { return deployment(2, until(30, m, 0, 2)) }, []int{10, 31}},
		"unavailable, then scaled to 0": {func(m int) Cluster { return deployment(until(30, m, 2, 0), 0) }, []int{10, 30}},
		"available for single moments":  {func(m int) Cluster { return deployment(1, until(20, m, 0, m%2)) }, []int{10}},
		"one of three is missing":       {func(int) Cluster { return deployment(3, 2) }, nil},
		"slow start of many pods":       {func(m int) Cluster { return deployment(100, m/5) }, nil},
		"missing image":                 {func(int) Cluster { return deployment(1, 0, waitingPod("ReplicaSet", "up", "ImagePullBackOff")) }, []int{10}},
		"slow pull":                     {func(int) Cluster { return deployment(1, 0, waitingPod("ReplicaSet", "up", "ContainerCreating")) }, []int{60}},
		"node is down":                  {func(int) Cluster { return deployment(1, 0, waitingPod("ReplicaSet", "down", "")) }, []int{10}},
		"evicted, and cannot be placed": {func(int) Cluster {
			evicted := waitingPod("ReplicaSet", "down", "")
			evicted.DeletionTimestamp = new(metav1.NewTime(at(0)))
			return deployment(1, 0, evicted, waitingPod("ReplicaSet", "", ""))
		}, []int{10}},
		"DaemonSet on mostly dead nodes": {func(int) Cluster { return daemonSet(1, "down", "down") }, nil},
		"DaemonSet only on a dead node":  {func(int) Cluster { return daemonSet(0, "down") }, []int{10}},
		"DaemonSet on a suspended node":  {func(int) Cluster { return daemonSet(0, "off") }, nil},
		"crashes, then runs":             {func(m int) Cluster { return deployment(1, 1, restartedPod("ReplicaSet", 3+min(m, 20), min(m, 20), 0)) }, []int{5, 31}},
		"crashes every 20 minutes":       {func(m int) Cluster { return deployment(1, 1, restartedPod("ReplicaSet", 3+m/20, m/20*20, 20)) }, []int{40}},
		"one crash after many old ones":  {func(int) Cluster { return deployment(1, 1, restartedPod("ReplicaSet", 50, 0, 1)) }, nil},
		"bare pod crashes":               {func(m int) Cluster { return deployment(1, 1, restartedPod("", 3+m, m, 0)) }, []int{5}},
		"Job's pod crashes":              {func(m int) Cluster { return deployment(1, 1, restartedPod("Job", 3+m, m, 0)) }, nil},
		"crashes and is unavailable too": {func(m int) Cluster { return deployment(1, 0, restartedPod("ReplicaSet", 3+m, m, 0)) }, []int{5}},
	} {
		if _, got := check(120, c.cluster); !slices.Equal(got, c.want) {
			t.Errorf("%s: got changes at the minutes %v, want %v", name, got, c.want)
		}
	}
}

func TestState_WarningsNameTheWorkloadAndACommand(t *testing.T) {
	s, _ := check(12, func(m int) Cluster {
		c := deployment(1, 0, restartedPod("ReplicaSet", 3+m, m, 0), waitingPod("DaemonSet", "up", "ErrImagePull"))
		c.StatefulSets = []*appsv1.StatefulSet{{ObjectMeta: meta("web", "")}}
		c.DaemonSets = []*appsv1.DaemonSet{{ObjectMeta: meta("web", ""), Status: appsv1.DaemonSetStatus{DesiredNumberScheduled: 3}}}
		return c
	})
	got := map[string]string{}
	for _, w := range s.Warnings() {
		got[w.Subject] = w.Message + ". " + w.NextStep
	}
	for subject, want := range map[string]string{
		"shop/deployment/web": "deployment shop/web has 0 of 1 pods available, and keeps crashing: container app of pod web-0 exited with code 7, " +
			"after 14 restarts. Run `kubectl tripod why deployment shop/web`.",
		"shop/statefulset/web": "statefulset shop/web has 0 of 1 pods available. Run `kubectl tripod why statefulset shop/web`.",
		"shop/daemonset/web":   "daemonset shop/web has 0 of 3 pods available. Run `kubectl tripod why pod shop/web-0`.",
	} {
		if !strings.HasPrefix(got[subject], want) {
			t.Errorf("%s: got %q, want %q", subject, got[subject], want)
		}
	}
}

func TestState_IsBounded(t *testing.T) {
	var c Cluster
	for i := range maxRecords + 100 {
		c.StatefulSets = append(c.StatefulSets, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: fmt.Sprint("team-", i), Name: "web"}})
	}
	if s, _ := check(12, func(int) Cluster { return c }); len(s) != maxRecords || len(s.Warnings()) != maxRecords {
		t.Errorf("got %d records and %d warnings, want %d of each", len(s), len(s.Warnings()), maxRecords)
	}
}

func TestState_TenantCannotHideTheWorkloadsOfOthers(t *testing.T) {
	var flood []*appsv1.StatefulSet
	for i := range maxRecords {
		flood = append(flood, &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: "flood", Name: fmt.Sprint("set-", i)}})
	}
	s, _ := check(14, func(m int) Cluster {
		c := deployment(min(m, 1), 0)
		c.StatefulSets = flood
		return c
	})
	if s["shop/deployment/web"].Warning == nil || len(s) != maxRecordsOfNamespace+1 {
		t.Errorf("got %d records and %+v for shop/web, want %d and a warning", len(s), s["shop/deployment/web"], maxRecordsOfNamespace+1)
	}
}

func TestProperty_ShortOutagesRaiseNoWarning(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		var minutes []Cluster
		for _, length := range rapid.SliceOfN(rapid.IntRange(0, unavailableChecks), 1, 8).Draw(t, "outages") {
			desired := rapid.IntRange(0, 20).Draw(t, "desired")
			for range length {
				minutes = append(minutes, deployment(desired, rapid.IntRange(0, desired).Draw(t, "available")))
			}
			minutes = append(minutes, deployment(desired, desired))
		}
		if s, changes := check(len(minutes), func(m int) Cluster { return minutes[m] }); changes != nil || len(s) > 0 {
			t.Fatalf("got changes at the minutes %v and the state %v, want none", changes, s)
		}
	})
}
