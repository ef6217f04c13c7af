package objects_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	goruntime "runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	kstorage "k8s.io/apiserver/pkg/storage"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

// Each page comes from a random one of three peers, while pods are written. Tokens and counts must be upstream's.
func TestPages_MatchUpstreamAcrossPeers(t *testing.T) {
	r, rng := podRig(t), rand.New(rand.NewPCG(1, 0))
	write := func() {
		namespace, name := fmt.Sprint("n", rng.IntN(2)), fmt.Sprint(rng.IntN(1000))
		if rng.IntN(3) == 0 {
			r.remove(namespace + "/" + name)
		} else {
			r.putPod(namespace, name, "", map[string]string{"app": fmt.Sprint(rng.IntN(5))})
		}
	}
	for range 1200 {
		write()
	}
	peers := []*objects.Resource{r.newResource(), r.newResource(), r.newResource()}
	for round := range 12 {
		key, o := []string{root, root + "/n0"}[round%2], podListOptions([]string{"", "", "app=1"}[round%3], "", 0)
		for more := true; more; write() {
			o.Predicate.Limit = []int64{1, 2, 7, 40, 255, 256, 257}[rng.IntN(7)]
			var got, want core.PodList
			if err := peers[rng.IntN(len(peers))].GetList(t.Context(), key+"/", o, &got); err != nil {
				t.Fatal(err)
			}
			if err := r.config.Storage.GetList(t.Context(), key+"/", o, &want); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d: got %d pods and %v, want %d and %v", round, len(got.Items), &got.ListMeta, len(want.Items), &want.ListMeta)
			}
			o.Predicate.Continue, more = got.Continue, got.Continue != ""
		}
	}
}

// firstWriteRecorder calls onFirstWrite when the first bytes of the response are written.
type firstWriteRecorder struct {
	*httptest.ResponseRecorder
	onFirstWrite func()
}

func (w firstWriteRecorder) Write(p []byte) (int, error) {
	if w.Body.Len() == 0 {
		w.onFirstWrite()
	}
	return w.ResponseRecorder.Write(p)
}

func TestTable_IsSentWhileItIsDecoded(t *testing.T) {
	const count = 500
	r := podRig(t)
	r.putRunningPods(count)
	var early int64
	w := firstWriteRecorder{httptest.NewRecorder(), func() { early = r.codec.decodeCalls.Load() }}
	podEndpoint(r).serve(t.Context(), w, "", 0, acceptHeader(runtime.ContentTypeJSON+asTable))
	if all := r.codec.decodeCalls.Load(); early > count/2 || all != count {
		t.Errorf("got %d of %d decodings before the first byte, want at most half of %d", early, all, count)
	}
}

// hookedCodec calls before for each Decode.
type hookedCodec struct {
	runtime.Codec
	before func()
}

func (c hookedCodec) Decode(data []byte, kind *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	c.before()
	return c.Codec.Decode(data, kind, into)
}

func TestUpdate_DoesNotWaitForTheIndexAfterARestore(t *testing.T) {
	r := podRig(t)
	var blockNext atomic.Bool
	blocked, resume := make(chan struct{}), make(chan struct{})
	defer close(resume)
	r.config.Codec = hookedCodec{r.codec, func() {
		if blockNext.Swap(false) {
			close(blocked)
			<-resume
		}
	}}
	r.config.Schemes = nil // The index then needs decoded pods, as it does for encrypted ones.
	from, pods := r.putPod("here", "a", "1", nil), r.newResource()
	startWatch(t.Context(), t, pods, root, podListOptions("", "spec.nodeName=1", from))
	blockNext.Store(true)
	r.restoreFrom(r)
	r.putPod("here", "b", "2", nil)
	<-blocked
	done := make(chan error, 1)
	go func() {
		done <- pods.GuaranteedUpdate(t.Context(), root+"/here/a", &core.Pod{}, false, nil, kstorage.SimpleUpdate(func(o runtime.Object) (runtime.Object, error) {
			o.(*core.Pod).Labels = map[string]string{"updated": "yes"}
			return o, nil
		}), nil)
	}()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("the update waits for the index")
	}
}

func TestConversionWebhook_IsCalledConcurrentlyAndNotPerWatch(t *testing.T) {
	const count = 50
	r := podRig(t)
	for i := range 2 * count { // A value that does not start with the served apiVersion counts as converted.
		r.putRawValue(fmt.Sprint("here/", i%count), fmt.Appendf(nil, `{"kind":"Thing","apiVersion":"example.com/v2","metadata":{"name":"%d"}}`, i%count))
	}
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		r.t, r.config.Triggers, r.config.Attrs, r.config.Budget = t, nil, kstorage.DefaultNamespaceScopedAttr, objects.NewBudget(1<<20, time.Minute)
		r.config.New = func() runtime.Object { return &unstructured.Unstructured{} }
		r.config.Codec = hookedCodec{unstructured.UnstructuredJSONScheme, func() { calls.Add(1); time.Sleep(time.Second) }}
		things := r.newResource()
		check := func(step string, wantCalls int64, f func()) {
			goruntime.GC()
			began := time.Now()
			f()
			if got, rounds := calls.Swap(0), int64(time.Since(began)/time.Second); got != wantCalls || rounds != wantCalls/10 {
				t.Errorf("%s: got %d calls in %d rounds, want %d calls, ten at a time", step, got, rounds, wantCalls)
			}
		}
		check("list", count, func() {
			if err := things.GetList(t.Context(), root, podListOptions("", "", 0), &unstructured.UnstructuredList{}); err != nil {
				t.Error(err)
			}
		})
		replay := func() {
			w := startWatch(t.Context(), t, things, root, podListOptions("", "", 1))
			for i := range 2 * count {
				expectWatchEvents(t, w, fmt.Sprintf("%s %d %d", []string{"ADDED", "MODIFIED"}[i/count], i%count, i+2))
			}
		}
		check("first watch of the history", count, replay)
		check("second watch of the history", 0, replay)
		things.Stop()
		if time.Sleep(3 * time.Minute); r.config.Budget.Spent() != 0 {
			t.Errorf("got %d cached bytes after the idle time, want 0", r.config.Budget.Spent())
		}
	})
}

func TestWatch_ManyWatchesGetBurstsInRounds(t *testing.T) {
	r := podRig(t)
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		pods := r.newResource()
		watches := make([]watch.Interface, 1500)
		for i := range watches {
			watches[i] = startWatch(t.Context(), t, pods, root, podListOptions("", "", 1))
		}
		informer := startPodInformer(t.Context(), pods)
		expect := func(when string, events, cached int) {
			t.Helper()
			synctest.Wait()
			for _, w := range watches {
				if got, gotCached := len(w.ResultChan()), len(informer.GetStore().ListKeys()); got != events || gotCached != cached {
					t.Fatalf("%s: got %d events and %d pods in the informer, want %d and %d", when, got, gotCached, events, cached)
				}
			}
		}
		expect("at the start", 0, 0)
		r.putPod("here", "a", "", nil)
		expect("after the first write", 1, 1)
		r.putPod("here", "b", "", nil)
		r.putPod("here", "c", "", nil)
		expect("during the pause", 1, 3)
		time.Sleep(20*time.Millisecond + 1500*60*time.Microsecond)
		expect("after the pause", 3, 3)
		expectWatchEvents(t, watches[0], "ADDED a 2", "ADDED b 3", "ADDED c 4")
	})
}

func TestWatch_HundredsOfWatchesGetBurstsWithoutDelay(t *testing.T) {
	r := podRig(t)
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		pods := r.newResource()
		watches := make([]watch.Interface, 511)
		for i := range watches {
			watches[i] = startWatch(t.Context(), t, pods, root, podListOptions("", "", 1))
		}
		synctest.Wait()
		for i, name := range []string{"a", "b", "c"} {
			r.putPod("here", name, "", nil)
			synctest.Wait()
			for _, w := range watches {
				if got := len(w.ResultChan()); got != i+1 {
					t.Fatalf("after write %d: got %d events before any time has passed, want %d", i+1, got, i+1)
				}
			}
		}
	})
}

func TestBatchFlushes_FlushesAfterTheLastEvent(t *testing.T) {
	r := podRig(t)
	r.putRunningPods(3)
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		recorder := httptest.NewRecorder()
		objects.BatchFlushes(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			events := startWatch(req.Context(), t, r.newResource(), root, podListOptions("", "", 1))
			synctest.Wait()
			for i := range 3 {
				<-events.ResultChan()
				if w.(http.Flusher).Flush(); recorder.Flushed != (i == 2) {
					t.Errorf("after event %d of 3: got flushed = %t", i+1, recorder.Flushed)
				}
			}
		})).ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	})
}
