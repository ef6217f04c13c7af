package podtable_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// fakeSource is a cache.ListerWatcher.
type fakeSource struct {
	mu       sync.Mutex
	objects  map[string]runtime.Object
	revision string
	watcher  *watch.RaceFreeFakeWatcher
}

func newInformer(example runtime.Object) (*fakeSource, cache.SharedIndexInformer) {
	s := &fakeSource{objects: map[string]runtime.Object{}, revision: "1", watcher: watch.NewRaceFreeFake()}
	s.watcher.Stop()
	return s, cache.NewSharedIndexInformer(s, example, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
}

func (*fakeSource) IsWatchListSemanticsUnSupported() bool { return true }

func (s *fakeSource) List(metav1.ListOptions) (runtime.Object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := &internalversion.List{ListMeta: metav1.ListMeta{ResourceVersion: s.revision}}
	for _, object := range s.objects {
		list.Items = append(list.Items, object)
	}
	return list, nil
}

func (s *fakeSource) Watch(metav1.ListOptions) (watch.Interface, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watcher = watch.NewRaceFreeFake()
	return s.watcher, nil
}

func (s *fakeSource) write(object runtime.Object, remove bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := must(cache.MetaNamespaceKeyFunc(object))
	s.revision = object.(metav1.Object).GetResourceVersion()
	if remove && s.objects[key] != nil {
		delete(s.objects, key)
		s.watcher.Delete(object)
	} else {
		s.objects[key] = object
		s.watcher.Modify(object)
	}
}

// expire drops all events until the informer has listed again.
func (s *fakeSource) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watcher.Error(&apierrors.NewResourceExpired("compacted").ErrStatus)
	s.watcher.Stop()
}

func describe(item any) string {
	switch item := item.(type) {
	case *corev1.Pod:
		return "pod " + string(must(item.DeepCopy().Marshal()))
	case *podtable.Row:
		return "row of " + describe(item.Partial())
	case cache.DeletedFinalStateUnknown:
		return "tombstone " + item.Key + " of " + describe(item.Obj)
	}
	return fmt.Sprint(item)
}

// observe returns a function that describes the informer's state, and each pod's events since the previous call.
func observe(informer cache.SharedIndexInformer, example any) func() map[string][]string {
	seen := map[string][]string{}
	record := func(event string, item any) {
		key := must(cache.DeletionHandlingMetaNamespaceKeyFunc(item))
		seen[key] = append(seen[key], event+describe(item))
	}
	must(informer.AddEventHandler(cache.ResourceEventHandlerDetailedFuncs{
		AddFunc:    func(item any, initial bool) { record(fmt.Sprint("add ", initial), item) },
		UpdateFunc: func(before, after any) { record("update "+describe(before), after) },
		DeleteFunc: func(item any) { record("delete ", item) },
	}))
	return func() map[string][]string {
		indexer, state := informer.GetIndexer(), seen
		seen = map[string][]string{}
		item, exists, _ := indexer.Get(example)
		byKey, _, _ := indexer.GetByKey("0/1")
		for read, items := range map[string][]any{
			"list": indexer.List(), "get": {item, exists, byKey, indexer.LastStoreSyncResourceVersion()},
			"by node": must(indexer.ByIndex("node", testpods.NodeName(1))), "by host": must(indexer.Index("host", example)),
		} {
			for _, item := range items {
				state[read] = append(state[read], describe(item))
			}
			slices.Sort(state[read])
		}
		return state
	}
}

func TestPods_MatchesAnOrdinaryInformer(t *testing.T) {
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) { compareInformers(t, seed) })
	}
}

func compareInformers(t *testing.T, seed uint64) {
	r, table := rand.New(rand.NewPCG(seed, 0)), &podtable.Table{}
	workloads := []*testpods.Workload{testpods.NewWorkload(0), testpods.NewWorkload(4)}
	nextPod := func() *corev1.Pod {
		pod := workloads[r.IntN(2)].Pod(r.IntN(100), r.IntN(3), 0)
		pod.Namespace, pod.Name = fmt.Sprint(r.IntN(2)), fmt.Sprint(r.IntN(4))
		return pod
	}
	podSource, ordinary := newInformer(&corev1.Pod{})
	rowSource, rows := newInformer(&podtable.Row{})
	compact := podtable.Pods(rows)
	for _, informer := range []cache.SharedIndexInformer{ordinary, compact} {
		must(0, informer.AddIndexers(cache.Indexers{"host": func(o any) ([]string, error) { return []string{o.(*corev1.Pod).Status.HostIP}, nil }}))
		must(0, podtable.Rows(informer).AddIndexers(cache.Indexers{"node": func(o any) ([]string, error) { return []string{o.(*podtable.Row).NodeName}, nil }}))
		go informer.RunWithContext(t.Context())
	}
	synctest.Wait()
	var observers [][2]func() map[string][]string
	revision := int64(1)
	for step := range 30 {
		if step%20 == 0 {
			row, pod := newRow(table, nextPod(), 1)
			observers = append(observers, [2]func() map[string][]string{observe(compact, pod), observe(ordinary, pod)},
				[2]func() map[string][]string{observe(podtable.Rows(compact), row), observe(podtable.Rows(ordinary), row)})
		}
		if r.IntN(4) == 0 {
			podSource.expire()
			rowSource.expire()
		}
		for range r.IntN(5) {
			revision++
			row, pod := newRow(table, nextPod(), revision)
			remove := r.IntN(3) == 0
			podSource.write(pod, remove)
			rowSource.write(row, remove)
		}
		time.Sleep(2 * time.Minute) // longer than the backoff before a new list
		synctest.Wait()
		for i, pair := range observers {
			if got, want := pair[0](), pair[1](); !reflect.DeepEqual(got, want) || len(got["list"]) != len(podSource.objects) {
				t.Fatalf("seed %d, step %d, observer %d: got %d pods, want %d: %s", seed, step, i, len(got["list"]), len(podSource.objects), diff.Diff(want, got))
			}
		}
	}
}

type countingEncoding struct {
	raw   []byte
	reads *atomic.Int32
}

func (e countingEncoding) Protobuf(*[]byte) []byte {
	e.reads.Add(1)
	return e.raw
}

func TestPods_DecodesOnlyWhatIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table podtable.Table
		var reads, added atomic.Int32
		source, rows := newInformer(&podtable.Row{})
		for i, pod := range slices.Collect(testpods.Pods(20, 2)) {
			pod.Namespace, pod.Labels = "shop", map[string]string{"index": fmt.Sprint(i)}
			raw := must(pod.Marshal())
			source.write(must(table.NewRow(raw, countingEncoding{raw, &reads}, 1)), false)
		}
		pods := cache.NewTypedSharedIndexInformer[*corev1.Pod](podtable.Pods(rows)) // as from a factory
		must(pods.AddEventHandler(cache.ResourceEventHandlerFuncs{UpdateFunc: func(_, _ any) {}}))
		must(podtable.Rows(pods).AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(any) { added.Add(1) }}))
		go pods.RunWithContext(t.Context())
		synctest.Wait()
		lister := podtable.NewLister(pods).PodLister((*podtable.Row).Pod)
		selected := must(lister.Pods("shop").List(labels.SelectorFromSet(labels.Set{"index": "3"})))
		if added.Load() != 20 || len(selected) != 1 || reads.Load() != 1 {
			t.Fatalf("got %d added, %d selected and %d decoded pods, want 20, 1 and 1", added.Load(), len(selected), reads.Load())
		}
		if _, err := lister.Pods("other").Get(selected[0].Name); !apierrors.IsNotFound(err) {
			t.Errorf("got %v in another namespace, want NotFound", err)
		}
	})
}
