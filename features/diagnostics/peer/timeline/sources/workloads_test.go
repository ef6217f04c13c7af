package sources

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func encodedRow(t *testing.T, pod *corev1.Pod) *podtable.Row {
	t.Helper()
	raw, err := pod.Marshal()
	must(t, err)
	row, err := new(podtable.Table).NewRow(raw, podtable.Bytes(raw), 1)
	must(t, err)
	return row
}

func ended(id string, code int32, reason string) corev1.ContainerState {
	return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ContainerID: id, ExitCode: code, Reason: reason, Message: "password"}}
}

func replica(restarts int32, last, current corev1.ContainerState) *corev1.Pod {
	return &corev1.Pod{
		Name: "p", Namespace: "ns", UID: "u", CreationTimestamp: metav1.Unix(100, 0), Labels: map[string]string{"pod-template-hash": "abc"},
		OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-abc", Controller: new(true)}},
		Spec:            corev1.PodSpec{NodeName: "n"},
		Status:          corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "c", RestartCount: restarts, LastTerminationState: last, State: current}}},
	}
}

var (
	noState      corev1.ContainerState
	runningState = corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	waitingState = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{}}
)

func TestPodHandler_CrashLoopAndDeletion(t *testing.T) {
	var got []timeline.Entry
	handler := PodHandler(func(_ metav1.Object, entries ...timeline.Entry) { got = append(got, entries...) })
	first, second, third := ended("a", 3, "Error"), ended("b", 143, "Error"), ended("c", 255, "Unknown")
	row := encodedRow(t, replica(0, noState, runningState))
	for _, pod := range []*corev1.Pod{
		replica(0, noState, first), replica(0, first, waitingState), replica(1, first, runningState), replica(1, second, waitingState), replica(3, third, runningState),
	} {
		next := encodedRow(t, pod)
		handler.OnUpdate(row, next)
		row = next
	}
	handler.OnDelete(cache.DeletedFinalStateUnknown{Obj: row})
	wantEntries(t, got,
		"exit|pod ns/p|Container c exited with code 3 (Error) on n, at restart count 0|",
		"exit|pod ns/p|Container c exited with code 143 (Error) on n, at restart count 1|",
		"exit|pod ns/p|Container c exited with code 255 (Unknown) on n, at restart count 2|",
		"deletion|pod ns/p|The pod was deleted from n|")
	for _, e := range got {
		if e.Workload != "deployment/web" || e.Namespace != "ns" || e.UID != "u" || e.Created.Unix() != 100 {
			t.Errorf("got %+v, want the Deployment, the namespace, the UID and the time of creation", e)
		}
	}
}

func TestExitEntries_OrdinaryStopIsNoFailure(t *testing.T) {
	running := replica(0, noState, runningState)
	deleted := func(code int32, reason string) []timeline.Entry {
		pod := replica(0, noState, ended("a", code, reason))
		pod.DeletionTimestamp = new(metav1.Now())
		return exitEntries(running, pod)
	}
	wantEntries(t, deleted(0, "Completed"))
	wantEntries(t, deleted(143, "Error"))
	wantEntries(t, deleted(137, "Error"))
	wantEntries(t, deleted(137, "OOMKilled"), "exit|pod ns/p|Container c exited with code 137 (OOMKilled)")
	wantEntries(t, deleted(2, "Error"), "exit|pod ns/p|Container c exited with code 2 (Error) on n, at restart count 0, while the pod was stopping|")

	job := replica(0, noState, ended("a", 0, "Completed"))
	job.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: "sidecar", State: ended("b", 143, "Error")}}
	wantEntries(t, exitEntries(running, job))
	if row := encodedRow(t, running); mayHaveNewExit(row, row) {
		t.Error("a healthy pod is decoded")
	}
}

func TestEventWatcher_RecordsWarningsWithoutFreeText(t *testing.T) {
	event := func(eventType, reason, namespace string) *corev1.Event {
		return &corev1.Event{
			APIVersion: "v1", Kind: "Event", Name: "e", Namespace: "ns", Type: eventType, Reason: reason,
			InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: namespace, Name: "p"},
			Message:        "Liveness probe failed: Warning password=hunter2: connection refused",
		}
	}
	synctest.Test(t, func(t *testing.T) {
		var got []timeline.Entry
		objects := store.New(store.Options{})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go EventWatcher{
			Store: objects, Log: slog.Default(),
			Client: func() (kubernetes.Interface, error) {
				return fake.NewClientset(event("Warning", "Encrypted", "ns")), nil
			},
			Record: func(_ metav1.Object, entries ...timeline.Entry) { got = append(got, entries...) },
		}.Run(ctx)
		synctest.Wait()
		put := func(value []byte) {
			must(t, objects.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(eventsStart + "ns/e"), Value: value}}).Err)
		}
		for _, e := range []*corev1.Event{event("Normal", "Started", "ns"), event("Warning", "Unhealthy", "ns"), event("Warning", "Forged", "bank"), event("Warning", "free \x1b text", "ns")} {
			value, err := runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), e)
			must(t, err)
			put(value)
		}
		put([]byte("damaged Warning"))
		put([]byte(encryptedPrefix + "aesgcm"))
		time.Sleep(time.Second)
		synctest.Wait()
		wantEntries(t, got, "event|pod ns/p|Warning event Unhealthy: Liveness probe failed, connection refused|",
			"event|pod ns/p|Warning event without a reason:", "event|pod ns/p|Warning event Encrypted:")
	})
}

func TestNamespaceUID_NotForObjectsOfAnEarlierNamespace(t *testing.T) {
	namespaces := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	must(t, namespaces.Add(&corev1.Namespace{Name: "shop", UID: "new", ResourceVersion: "50", CreationTimestamp: metav1.Unix(100, 0)}))
	for name, c := range map[string]struct {
		revision string
		created  int64
		want     string
	}{
		"earlier namespace":       {"40", 90, ""},
		"clock behind":            {"60", 99, "new"},
		"namespace changed later": {"40", 110, "new"},
	} {
		object := &metav1.ObjectMeta{ResourceVersion: c.revision, CreationTimestamp: metav1.Unix(c.created, 0)}
		if got := namespaceUID(corelisters.NewNamespaceLister(namespaces), "shop", object); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestExitEntries_StopDuringABackoffRepeatsNoExit(t *testing.T) {
	earlier, last := ended("a", 3, "Error"), ended("b", 3, "Error")
	stopped := replica(4, earlier, last)
	stopped.DeletionTimestamp = new(metav1.Now())
	wantEntries(t, exitEntries(replica(4, last, waitingState), stopped))
}

func TestMayHaveNewExit_NotForAReadyPodThatOnceFailed(t *testing.T) {
	pod := replica(1, ended("a", 3, "Error"), runningState)
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	if row := encodedRow(t, pod); mayHaveNewExit(row, row) {
		t.Error("a ready pod is decoded")
	}
}
