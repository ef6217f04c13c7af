package objects_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	goruntime "runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	kstorage "k8s.io/apiserver/pkg/storage"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/apiserver/objects"
)

func podFront(r *rig) front {
	return front{scopeOf(legacyscheme.Scheme, codecsOf(legacyscheme.Scheme), schema.GroupVersionKind{Version: "v1", Kind: "Pod"}), r.ours(), r}
}

func TestWhatNobodyLooksAtIsNotDecoded(t *testing.T) {
	r := podRig(t)
	pods := r.ours()
	w := watching(t.Context(), t, pods, root+"/watched", selecting("", "", r.store.Revision()))
	for i := range 20 {
		r.putPod("other", fmt.Sprint(i), "", nil)
	}
	if s := must(pods.Stats(t.Context())); s.ObjectCount != 20 || s.EstimatedAverageObjectSizeBytes == 0 || r.codec.decoded.Load() != 0 {
		t.Errorf("%+v, and %d objects were decoded; want 20 objects with a size, and none", s, r.codec.decoded.Load())
	}
	expect(t, w, fmt.Sprint("ADDED one ", r.putPod("watched", "one", "", nil)))
}

// TestListsThatComeAgainDecodeNothing, whatever the collector of garbage has taken in between.
func TestListsThatComeAgainDecodeNothing(t *testing.T) {
	for mediaType, kept := range map[string]bool{runtime.ContentTypeProtobuf: false, runtime.ContentTypeJSON: true, runtime.ContentTypeCBOR: true} {
		for query, events := range map[string]int{"labelSelector=app": 0, "resourceVersion=0": 10} {
			r := podRig(t)
			for i := range 10 {
				r.putPod("here", fmt.Sprint(i), "", map[string]string{"app": "a"})
			}
			f := podFront(r)
			first := f.ask(t.Context(), query, events, accepting(mediaType))
			goruntime.GC()
			r.codec.decoded.Store(0)
			again := f.ask(t.Context(), query, events, accepting(mediaType))
			if first.Code != http.StatusOK || !bytes.Equal(first.Body.Bytes(), again.Body.Bytes()) || r.codec.decoded.Load() != 0 {
				t.Errorf("?%s as %s: %d, and %d objects were decoded again", query, mediaType, first.Code, r.codec.decoded.Load())
			}
			if spent := r.config.Budget.Spent(); spent > 0 != kept {
				t.Errorf("?%s as %s: %d bytes are kept beside the store's", query, mediaType, spent)
			}
		}
	}
}

func TestTheBudgetBoundsWhatIsKept(t *testing.T) {
	r := podRig(t)
	for i := range 100 {
		r.putPod("here", fmt.Sprint(i), "", nil)
	}
	want := podFront(r).ask(t.Context(), "", 0, nil).Body.String()
	synctest.Test(t, func(t *testing.T) {
		const limit = 10_000
		budget := objects.NewBudget(limit, time.Minute)
		r.t, r.config.Budget = t, budget
		f := podFront(r)
		list := func() {
			t.Helper()
			if got := f.ask(t.Context(), "resourceVersion=0", 0, nil).Body.String(); got != want || budget.Spent() > limit || budget.Spent() < limit/2 {
				t.Fatalf("a list of %d bytes, want %d; %d of %d are spent", len(got), len(want), budget.Spent(), limit)
			}
		}
		list()
		time.Sleep(2*time.Minute + time.Second)
		if budget.Spent() != 0 {
			t.Errorf("%d bytes are kept for lists that do not come", budget.Spent())
		}
		list()
		for i := range 100 {
			r.remove(fmt.Sprint("here/", i))
		}
		if synctest.Wait(); budget.Spent() != 0 {
			t.Errorf("%d bytes are kept of objects that are gone", budget.Spent())
		}
	})
}

// TestAWatchGoesOnAtAPeerThatHasJustStarted, as far back as the store's history goes.
func TestAWatchGoesOnAtAPeerThatHasJustStarted(t *testing.T) {
	r := podRig(t)
	old := r.putPod("here", "a", "1", nil)
	seen := r.putPod("here", "b", "1", nil)
	moved, removed := r.putPod("here", "a", "2", nil), r.remove("here/b")
	r.compact(seen)
	pods := r.ours()
	expect(t, watching(t.Context(), t, pods, root, selecting("", "spec.nodeName=1", seen)), fmt.Sprint("DELETED a ", moved), fmt.Sprint("DELETED b ", removed))
	expect(t, watching(t.Context(), t, pods, root, selecting("", "", old)), "ERROR 410", ended)

	// What is compacted of other resources takes nothing from this one.
	r.compact(r.apply(putOutside))
	w := watching(t.Context(), t, pods, root, selecting("", "", r.store.Revision()-1))
	expect(t, w, fmt.Sprint("ADDED c ", r.putPod("here", "c", "", nil)))
	expect(t, watching(t.Context(), t, pods, root, selecting("", "", moved)), "ERROR 410", ended)
}

// TestWatchesOutliveASnapshot that a peer gets which has fallen behind, unless events are missing from it.
func TestWatchesOutliveASnapshot(t *testing.T) {
	leader, r := podRig(t), podRig(t)
	restore := func() {
		var b bytes.Buffer
		if _, err := leader.store.Snapshot().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		if err := r.store.Restore(&b); err != nil {
			t.Fatal(err)
		}
	}
	leader.putPod("here", "a", "1", nil)
	from := r.putPod("here", "a", "1", nil)
	pods := r.ours()
	all, ofNode := watching(t.Context(), t, pods, root, selecting("", "", from)), watching(t.Context(), t, pods, root, selecting("", "spec.nodeName=1", from))
	moved := leader.putPod("here", "a", "2", nil)
	restore()
	expect(t, all, fmt.Sprint("MODIFIED a ", moved))
	expect(t, ofNode, fmt.Sprint("DELETED a ", moved))
	leader.putPod("here", "b", "1", nil)
	leader.compact(leader.putPod("here", "c", "1", nil))
	restore()
	expect(t, all, "ERROR 410", ended)
	expect(t, ofNode, "ERROR 410", ended)
	var list core.PodList
	if err := pods.GetList(t.Context(), root, selecting("", "spec.nodeName=1", 0), &list); err != nil || len(list.Items) != 2 {
		t.Errorf("%d pods are on the node, want 2: %v", len(list.Items), err)
	}
}

// TestAnObjectThatCannotBeReadIsNeverLeftOut: whoever may have wanted it hears an error, until it is gone.
func TestAnObjectThatCannotBeReadIsNeverLeftOut(t *testing.T) {
	r := podRig(t)
	from := r.putPod("here", "a", "1", nil)
	pods := r.ours()
	all, ofNode := watching(t.Context(), t, pods, root, selecting("", "", from)), watching(t.Context(), t, pods, root, selecting("", "spec.nodeName=1", from))
	r.put("there/broken", []byte("no pod"))
	expect(t, all, "ERROR 410", ended)
	expect(t, ofNode, "ERROR 410", ended)
	// Here a 410 would have an informer ask again at once.
	expect(t, watching(t.Context(), t, pods, root+"/there", selecting("", "", 0)), "ERROR 500", ended)
	list := func(key, field string) error {
		return pods.GetList(t.Context(), key, selecting("", field, 0), &core.PodList{})
	}
	if all, ofNode, elsewhere := list(root, ""), list(root, "spec.nodeName=1"), list(root+"/here", ""); all == nil || ofNode == nil || elsewhere != nil {
		t.Errorf("lists of all: %v, of a node: %v, of another namespace: %v; want errors for the first two", all, ofNode, elsewhere)
	}
	gone := r.remove("there/broken")
	if err := list(root, "spec.nodeName=1"); err != nil {
		t.Error(err)
	}
	expect(t, watching(t.Context(), t, pods, root, selecting("", "spec.nodeName=1", gone)), fmt.Sprint("ADDED b ", r.putPod("here", "b", "1", nil)))
}

// TestAnObjectThatCannotBeReadAnyMore: the first answer breaks off, since its head is out; the next ones say why.
func TestAnObjectThatCannotBeReadAnyMore(t *testing.T) {
	r := podRig(t)
	from := r.putPod("here", "a", "", nil)
	f := podFront(r)
	expect(t, watching(t.Context(), t, f.storage, root, selecting("", "", 0)), fmt.Sprint("ADDED a ", from))
	r.codec.broken.Store(true)
	goruntime.GC()
	f.ask(t.Context(), "resourceVersion=0", 1, nil)
	expect(t, watching(t.Context(), t, f.storage, root, selecting("", "", 0)), "ERROR 500", ended)
	r.remove("here/a")
	expect(t, watching(t.Context(), t, f.storage, root, selecting("", "", from)), "ERROR 410", ended)
}

// TestWhatIsEncryptedOutlivesItsKey, until the peer starts again: time for an operator to put the key back.
func TestWhatIsEncryptedOutlivesItsKey(t *testing.T) {
	r := podRig(t)
	const prefix = "k8s:enc:some:v1:key:"
	r.config.Transformer = storagetesting.NewPrefixTransformer([]byte(prefix), false)
	r.put("here/a", append([]byte(prefix), must(runtime.Encode(r.codec, &core.Pod{}))...))
	pods := r.ours()
	for range 2 {
		if err := pods.Get(t.Context(), root+"/here/a", kstorage.GetOptions{ResourceVersion: "0"}, &core.Pod{}); err != nil {
			t.Fatal(err)
		}
		r.codec.broken.Store(true)
		goruntime.GC()
	}
	if err := pods.GetList(t.Context(), root, selecting("", "", 0), &core.PodList{}); err != nil {
		t.Error(err)
	}
}

// TestWithoutALeaderOnlyOthersAreSentAway: the caches of this process have no other peer to ask.
func TestWithoutALeaderOnlyOthersAreSentAway(t *testing.T) {
	r := podRig(t)
	led, desert := context.WithCancel(t.Context())
	r.config.Led = func() context.Context { return led }
	from, pods := r.putPod("here", "a", "", nil), r.ours()
	inside := watching(request.WithUser(t.Context(), &user.DefaultInfo{Name: user.APIServerUser}), t, pods, root, selecting("", "", from))
	outside := watching(t.Context(), t, pods, root, selecting("", "", from))
	desert()
	expect(t, outside, ended)
	if _, err := pods.Watch(t.Context(), root, selecting("", "", from)); !apierrors.IsTooManyRequests(err) {
		t.Errorf("a new watch: %v", err)
	}
	if err := pods.GetList(t.Context(), root, selecting("", "", from), &core.PodList{}); !apierrors.IsTooManyRequests(err) {
		t.Errorf("a list of any age: %v", err)
	}
	expect(t, inside, fmt.Sprint("ADDED b ", r.putPod("here", "b", "", nil)))
}

func TestTimeInAWatch(t *testing.T) {
	r := podRig(t)
	for i := range 100 {
		r.putPod("here", fmt.Sprintf("%02d", i), "", nil)
	}
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		pods, from := r.ours(), r.store.Revision()
		o := selecting("app=none", "", from)
		o.Predicate.AllowWatchBookmarks = true
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		quiet, slow, deaf := watching(ctx, t, pods, root, o), watching(t.Context(), t, pods, root, selecting("", "", 0)), watching(t.Context(), t, pods, root, selecting("", "", from))
		for range 100 {
			r.putPod("here", "busy", "", nil)
		}
		time.Sleep(20 * time.Second)
		for i := range 50 { // amid the state a client has more time
			expect(t, slow, fmt.Sprintf("ADDED %02d %d", i, i+2))
		}
		time.Sleep(39 * time.Second)
		expect(t, quiet, fmt.Sprint("BOOKMARK  ", r.store.Revision()))
		expect(t, quiet, fmt.Sprint("BOOKMARK  ", r.apply(putOutside)), ended) // just before its end

		// Who is ended for not reading has a beginning without gaps to go on from.
		n := int64(0)
		for e := range deaf.ResultChan() {
			if n++; e.Object.(runtime.CacheableObject).GetObject().(*core.Pod).ResourceVersion != fmt.Sprint(from+n) {
				t.Fatalf("event %d is out of order", n)
			}
		}
		if n == 0 || n == 100 {
			t.Errorf("a watch that was not read has %d of 100 events", n)
		}
		for n = 50; len(slow.ResultChan()) > 0; n++ {
			expect(t, slow, fmt.Sprintf("ADDED %02d %d", n, n+2))
		}
		expect(t, slow, ended)
	})
}

func TestWatchesOfAChangedDefinitionListAgainWhateverTheyHaveSeen(t *testing.T) {
	for then, want := range map[int64][]string{1: {ended}, 0: {ended}, 2: {"ERROR 410", ended}} {
		r := podRig(t)
		var defined atomic.Int64
		defined.Store(1)
		r.config.Defined = defined.Load
		pods := r.ours()
		w := watching(t.Context(), t, pods, root, selecting("", "", r.store.Revision()))
		defined.Store(then)
		r.putPod("here", "late", "", nil)
		expect(t, w, "ADDED late 2")
		pods.Stop()
		expect(t, w, want...)
	}
}
