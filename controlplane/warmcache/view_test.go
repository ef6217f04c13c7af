package warmcache

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// fixture is a Set on a fake API. The test decides when a write of a pod reaches the watch.
type fixture struct {
	*Set
	client       *fake.Clientset
	podWatch     *watch.FakeWatcher
	podRevision  int64
	readIndexErr error
}

func newFixture(t testing.TB, objects ...runtime.Object) *fixture {
	t.Helper()
	f := &fixture{client: fake.NewSimpleClientset(objects...), podWatch: watch.NewFake()}
	f.client.PrependWatchReactor("pods", clienttesting.DefaultWatchReactor(f.podWatch, nil))
	newFactory := func() informers.SharedInformerFactory { return informers.NewSharedInformerFactory(f.client, 0) }
	api := newFactory()
	api.InformerFor(&corev1.Pod{}, newPodTableInformer)
	api.StartWithContext(t.Context())
	var err error
	f.Set, err = Start(t.Context(), Config{
		APIInformers: api, NewFactory: newFactory,
		ReadIndex: func(context.Context) error { return f.readIndexErr },
		LastWrite: func(name schema.GroupResource) (int64, error) {
			if name.Resource == "pods" {
				return f.podRevision, nil
			}
			return 0, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// newPodTableInformer returns an informer that holds rows, as that of the API server does.
func newPodTableInformer(client kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
	table, rows := &podtable.Table{}, informers.NewSharedInformerFactory(client, 0).Core().V1().Pods().Informer()
	_ = rows.SetTransform(func(item any) (any, error) { // It fails only after the start.
		pod, ok := item.(*corev1.Pod)
		if !ok {
			return item, nil
		}
		raw, err := pod.DeepCopy().Marshal()
		if err != nil {
			return nil, err
		}
		return table.NewRow(raw, podtable.Bytes(raw), parseRevision(pod.ResourceVersion))
	})
	return podtable.Pods(rows)
}

// commit gives the pod the next revision, which is higher than those of the fake's lists.
func (f *fixture) commit(pod *corev1.Pod) *corev1.Pod {
	f.podRevision = max(f.podRevision, 1e9) + 1
	pod.ResourceVersion = strconv.FormatInt(f.podRevision, 10)
	return pod
}

func (f *fixture) newView(t testing.TB) (*View, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(t.Context())
	return f.NewView(ctx, cancel), cancel
}

func (f *fixture) requests(verb, resource string) (count int) {
	for _, action := range f.client.Actions() {
		if action.GetVerb() == verb && action.GetResource().Resource == resource {
			count++
		}
	}
	return count
}

func newPod(name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// settle advances the fake clock of a synctest bubble past every poll.
func settle() {
	time.Sleep(2 * time.Second)
	synctest.Wait()
}

func TestView_SyncsOnlyWithTheWritesBeforeOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, newPod("a"))
		view, _ := f.newView(t)
		core, release := view.Core().V1(), make(chan struct{})
		configMaps := core.ConfigMaps().Informer()
		handler, err := core.Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{DeleteFunc: func(any) { <-release }})
		noError(t, err)
		view.Start(nil)
		expect := func(when string, want [4]bool) {
			t.Helper()
			settle()
			if got := [4]bool{configMaps.HasSynced(), core.Nodes().Informer().HasSynced(), core.Pods().Informer().HasSynced(), handler.HasSynced()}; got != want {
				t.Errorf("%s: got %v for ConfigMaps, nodes, pods and the pod handler, want %v", when, got, want)
			}
		}
		expect("on a follower", [4]bool{})
		if f.readIndexErr = errors.New("no quorum"); view.Open() == nil {
			t.Error("Open succeeded without a quorum, want an error")
		}
		expect("without a quorum", [4]bool{})

		f.readIndexErr = nil
		deleted := f.commit(newPod("a"))
		if podtable.Rows(core.Pods().Informer()).HasSynced() {
			t.Error("got synced rows before the term, want the View's sync state")
		}
		noError(t, view.Open())
		expect("while the watch lags", [4]bool{true, true, false, false})
		f.podWatch.Delete(deleted)
		expect("while the handler lags", [4]bool{true, true, true, false})
		close(release)
		expect("at the end", [4]bool{true, true, true, true})
	})
}

type syncedRegistration struct {
	cache.ResourceEventHandlerRegistration
}

func (syncedRegistration) HasSynced() bool { return true }

func TestAwaitRevision_WaitsForEveryEventOfARelist(t *testing.T) {
	at := func(name, version string) *corev1.Pod {
		pod := newPod(name)
		pod.ResourceVersion = version
		return pod
	}
	for last := range 3 {
		synctest.Test(t, func(t *testing.T) {
			b := newBroadcaster(cache.NewSharedIndexInformer(nil, nil, 0, nil))
			b.registration = syncedRegistration{}
			b.OnAdd(at("deleted", "1"), true)
			b.OnAdd(at("updated", "2"), true)
			noError(t, b.informer.GetStore().Replace([]any{at("updated", "3"), at("added", "9")}, "9"))
			events := []func(){
				func() { b.OnDelete(cache.DeletedFinalStateUnknown{Obj: at("deleted", "1")}) },
				func() { b.OnUpdate(at("updated", "2"), at("updated", "3")) },
				func() { b.OnAdd(at("added", "9"), false) },
			}
			var reached atomic.Bool
			go func() { reached.Store(b.awaitRevision(t.Context(), 5)) }()
			for i := range events {
				if settle(); reached.Load() {
					t.Errorf("the wait ended after %d of 3 events", i)
				}
				events[(last+1+i)%3]()
			}
			if settle(); !reached.Load() {
				t.Error("the wait did not end after all events")
			}
		})
	}
}

// Each term subscribes between random writes. Its handler must get a gapless history that ends in the API's state.
func TestView_SuccessiveTerms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, random, want := newFixture(t), rand.New(rand.NewPCG(1, 1)), map[string]string{}
		write := func() {
			for range random.IntN(20) {
				pod := f.commit(newPod(strconv.Itoa(random.IntN(8))))
				if want[pod.Name] != "" && random.IntN(3) == 0 {
					delete(want, pod.Name)
					f.podWatch.Delete(pod)
				} else {
					want[pod.Name] = pod.ResourceVersion
					f.podWatch.Modify(pod)
				}
			}
		}
		for term := range 50 {
			write()
			view, cancel := f.newView(t)
			got := map[string]string{}
			update := func(before, after any) {
				pod := after.(*corev1.Pod)
				if previous := before.(*corev1.Pod).ResourceVersion; previous != got[pod.Name] {
					t.Errorf("term %d: got an update from version %q, want %q", term, previous, got[pod.Name])
				}
				got[pod.Name] = pod.ResourceVersion
			}
			handler, err := view.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
				AddFunc: func(pod any) { update(&corev1.Pod{}, pod) }, UpdateFunc: update,
				DeleteFunc: func(pod any) {
					delete(got, pod.(*corev1.Pod).Name)
				},
			})
			noError(t, err)
			write()
			synctest.Wait()
			noError(t, view.Open())
			<-handler.HasSyncedChecker().Done()
			if !maps.Equal(got, want) {
				t.Fatalf("term %d: got %v, want %v", term, got, want)
			}
			cancel(nil)
		}
		settle()
		for _, r := range f.resources {
			if handlers, lists := len(r.events.subscriptions), f.requests("list", r.name.Resource); handlers != 0 || lists != 1 {
				t.Errorf("%s: got %d handlers and %d lists, want 0 and 1", r.name.Resource, handlers, lists)
			}
		}
	})
}

func TestView_HandlerPanicEndsTheView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, _ := newFixture(t, newPod("a")).newView(t)
		_, err := view.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(any) { panic("bad pod") }})
		noError(t, err)
		settle()
		if err := context.Cause(view.ctx); err == nil || !strings.Contains(err.Error(), "bad pod") {
			t.Errorf("got %v, want the panic", err)
		}
	})
}

func TestCount_IncludesObjectsThatHaveNotBeenBroadcast(t *testing.T) {
	informer := informers.NewSharedInformerFactory(fake.NewSimpleClientset(), 0).Core().V1().Pods().Informer()
	if err := informer.GetStore().Add(&corev1.Pod{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	events := newBroadcaster(informer)
	var err error
	if events.registration, err = informer.AddEventHandler(events); err != nil { // It gets no event, because the informer does not run.
		t.Fatal(err)
	}
	name := corev1.SchemeGroupVersion.WithResource("pods")
	view := &View{warm: map[schema.GroupVersionResource]*termInformer{name: {SharedIndexInformer: informer, events: events}}}
	if got := view.Count(name); got != 1 {
		t.Errorf("got %d pods, want 1", got)
	}
}
