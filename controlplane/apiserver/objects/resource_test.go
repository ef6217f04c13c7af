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

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

func podEndpoint(r *rig) endpoint {
	return endpoint{newRequestScope(legacyscheme.Scheme, newCodecFactory(legacyscheme.Scheme), schema.GroupVersionKind{Version: "v1", Kind: "Pod"}), r.newResource(), r}
}

func TestResource_DoesNotDecodeUnreadObjects(t *testing.T) {
	r := podRig(t)
	pods := r.newResource()
	w := startWatch(t.Context(), t, pods, root+"/watched", podListOptions("", "", r.store.Revision()))
	for i := range 20 {
		r.putPod("other", fmt.Sprint(i), "", nil)
	}
	if s := must(pods.Stats(t.Context())); s.ObjectCount != 20 || s.EstimatedAverageObjectSizeBytes == 0 || r.codec.decodeCalls.Load() != 0 {
		t.Errorf("%+v, and %d objects were decoded; want 20 objects with a size, and none", s, r.codec.decodeCalls.Load())
	}
	expectWatchEvents(t, w, fmt.Sprint("ADDED one ", r.putPod("watched", "one", "", nil)))
}

// A repeated list decodes nothing, even after a garbage collection.
func TestList_RepeatedListDecodesNothing(t *testing.T) {
	for mediaType, kept := range map[string]bool{runtime.ContentTypeProtobuf: false, runtime.ContentTypeJSON: true, runtime.ContentTypeCBOR: true} {
		for query, events := range map[string]int{"labelSelector=app": 0, "resourceVersion=0": 10} {
			r := podRig(t)
			for i := range 10 {
				r.putPod("here", fmt.Sprint(i), "", map[string]string{"app": "a"})
			}
			f := podEndpoint(r)
			first := f.get(t.Context(), query, events, acceptHeader(mediaType))
			goruntime.GC()
			r.codec.decodeCalls.Store(0)
			again := f.get(t.Context(), query, events, acceptHeader(mediaType))
			if first.Code != http.StatusOK || !bytes.Equal(first.Body.Bytes(), again.Body.Bytes()) || r.codec.decodeCalls.Load() != 0 {
				t.Errorf("?%s as %s: got status %d and %d objects decoded again, want 200, the same body and none", query, mediaType, first.Code, r.codec.decodeCalls.Load())
			}
			if spent := r.config.Budget.Spent(); spent > 0 != kept {
				t.Errorf("?%s as %s: got %d cached bytes, want cached = %t", query, mediaType, spent, kept)
			}
		}
	}
}

func TestBudget_LimitsAndFreesCache(t *testing.T) {
	r := podRig(t)
	for i := range 100 {
		r.putPod("here", fmt.Sprint(i), "", nil)
	}
	want := podEndpoint(r).get(t.Context(), "", 0, nil).Body.String()
	synctest.Test(t, func(t *testing.T) {
		const limit = 10_000
		budget := objects.NewBudget(limit, time.Minute)
		r.t, r.config.Budget = t, budget
		f := podEndpoint(r)
		list := func() {
			t.Helper()
			if got := f.get(t.Context(), "resourceVersion=0", 0, nil).Body.String(); got != want || budget.Spent() > limit || budget.Spent() < limit/2 {
				t.Fatalf("a list of %d bytes, want %d; %d of %d are spent", len(got), len(want), budget.Spent(), limit)
			}
		}
		list()
		time.Sleep(2*time.Minute + time.Second)
		if budget.Spent() != 0 {
			t.Errorf("got %d cached bytes after the idle time, want 0", budget.Spent())
		}
		list()
		for i := range 100 {
			r.remove(fmt.Sprint("here/", i))
		}
		if synctest.Wait(); budget.Spent() != 0 {
			t.Errorf("got %d cached bytes of deleted objects, want 0", budget.Spent())
		}
	})
}

// A watch can resume on a newly started peer from any revision in the store's history.
func TestWatch_ResumesOnNewlyStartedPeer(t *testing.T) {
	r := podRig(t)
	old := r.putPod("here", "a", "1", nil)
	seen := r.putPod("here", "b", "1", nil)
	moved, removed := r.putPod("here", "a", "2", nil), r.remove("here/b")
	r.compact(seen)
	pods := r.newResource()
	expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "spec.nodeName=1", seen)), fmt.Sprint("DELETED a ", moved), fmt.Sprint("DELETED b ", removed))
	expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "", old)), "ERROR 410", watchEndedMarker)

	// Compacting the writes of other resources does not expire watches of this one.
	r.compact(r.applyRaftRequest(putToOtherResource))
	w := startWatch(t.Context(), t, pods, root, podListOptions("", "", r.store.Revision()-1))
	expectWatchEvents(t, w, fmt.Sprint("ADDED c ", r.putPod("here", "c", "", nil)))
	expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "", moved)), "ERROR 410", watchEndedMarker)
}

// Watches survive when a lagging peer restores a snapshot, unless events are missing from it.
func TestWatch_SurvivesSnapshotRestore(t *testing.T) {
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
	pods := r.newResource()
	all, ofNode := startWatch(t.Context(), t, pods, root, podListOptions("", "", from)), startWatch(t.Context(), t, pods, root, podListOptions("", "spec.nodeName=1", from))
	moved := leader.putPod("here", "a", "2", nil)
	restore()
	expectWatchEvents(t, all, fmt.Sprint("MODIFIED a ", moved))
	expectWatchEvents(t, ofNode, fmt.Sprint("DELETED a ", moved))
	leader.putPod("here", "b", "1", nil)
	leader.compact(leader.putPod("here", "c", "1", nil))
	restore()
	expectWatchEvents(t, all, "ERROR 410", watchEndedMarker)
	expectWatchEvents(t, ofNode, "ERROR 410", watchEndedMarker)
	var list core.PodList
	if err := pods.GetList(t.Context(), root, podListOptions("", "spec.nodeName=1", 0), &list); err != nil || len(list.Items) != 2 {
		t.Errorf("%d pods are on the node, want 2: %v", len(list.Items), err)
	}
}

// Every request that could match an undecodable object fails until the object is deleted.
func TestUndecodableObject_IsNeverOmitted(t *testing.T) {
	r := podRig(t)
	from := r.putPod("here", "a", "1", nil)
	pods := r.newResource()
	all, ofNode := startWatch(t.Context(), t, pods, root, podListOptions("", "", from)), startWatch(t.Context(), t, pods, root, podListOptions("", "spec.nodeName=1", from))
	r.putRawValue("there/broken", []byte("no pod"))
	expectWatchEvents(t, all, "ERROR 410", watchEndedMarker)
	expectWatchEvents(t, ofNode, "ERROR 410", watchEndedMarker)
	// A 410 here would make an informer retry immediately.
	expectWatchEvents(t, startWatch(t.Context(), t, pods, root+"/there", podListOptions("", "", 0)), "ERROR 500", watchEndedMarker)
	list := func(key, field string) error {
		return pods.GetList(t.Context(), key, podListOptions("", field, 0), &core.PodList{})
	}
	if all, ofNode, elsewhere := list(root, ""), list(root, "spec.nodeName=1"), list(root+"/here", ""); all == nil || ofNode == nil || elsewhere != nil {
		t.Errorf("lists of all: %v, of a node: %v, of another namespace: %v; want errors for the first two", all, ofNode, elsewhere)
	}
	gone := r.remove("there/broken")
	if err := list(root, "spec.nodeName=1"); err != nil {
		t.Error(err)
	}
	expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "spec.nodeName=1", gone)), fmt.Sprint("ADDED b ", r.putPod("here", "b", "1", nil)))
}

// The first response is aborted, because its headers are already sent. Later responses carry the error.
func TestUndecodableObject_PreviouslyReadable(t *testing.T) {
	r := podRig(t)
	from := r.putPod("here", "a", "", nil)
	f := podEndpoint(r)
	expectWatchEvents(t, startWatch(t.Context(), t, f.storage, root, podListOptions("", "", 0)), fmt.Sprint("ADDED a ", from))
	r.codec.failDecode.Store(true)
	goruntime.GC()
	f.get(t.Context(), "resourceVersion=0", 1, nil)
	expectWatchEvents(t, startWatch(t.Context(), t, f.storage, root, podListOptions("", "", 0)), "ERROR 500", watchEndedMarker)
	r.remove("here/a")
	expectWatchEvents(t, startWatch(t.Context(), t, f.storage, root, podListOptions("", "", from)), "ERROR 410", watchEndedMarker)
}

// An encrypted object stays readable without its key until the peer restarts, which gives an operator time to restore
// the key.
func TestEncryptedObject_ReadableAfterKeyLoss(t *testing.T) {
	r := podRig(t)
	const prefix = "k8s:enc:some:v1:key:"
	r.config.Transformer = storagetesting.NewPrefixTransformer([]byte(prefix), false)
	r.putRawValue("here/a", append([]byte(prefix), must(runtime.Encode(r.codec, &core.Pod{}))...))
	pods := r.newResource()
	for range 2 {
		if err := pods.Get(t.Context(), root+"/here/a", kstorage.GetOptions{ResourceVersion: "0"}, &core.Pod{}); err != nil {
			t.Fatal(err)
		}
		r.codec.failDecode.Store(true)
		goruntime.GC()
	}
	if err := pods.GetList(t.Context(), root, podListOptions("", "", 0), &core.PodList{}); err != nil {
		t.Error(err)
	}
}

// In-process informers keep their watches, because they cannot use another peer.
func TestNoLeader_RejectsOnlyExternalClients(t *testing.T) {
	r := podRig(t)
	leaderCtx, loseLeader := context.WithCancel(t.Context())
	r.config.Led = func() context.Context { return leaderCtx }
	from, pods := r.putPod("here", "a", "", nil), r.newResource()
	inside := startWatch(request.WithUser(t.Context(), &user.DefaultInfo{Name: user.APIServerUser}), t, pods, root, podListOptions("", "", from))
	outside := startWatch(t.Context(), t, pods, root, podListOptions("", "", from))
	loseLeader()
	expectWatchEvents(t, outside, watchEndedMarker)
	if _, err := pods.Watch(t.Context(), root, podListOptions("", "", from)); !apierrors.IsTooManyRequests(err) {
		t.Errorf("new watch: got %v, want TooManyRequests", err)
	}
	if err := pods.GetList(t.Context(), root, podListOptions("", "", from), &core.PodList{}); !apierrors.IsTooManyRequests(err) {
		t.Errorf("stale list: got %v, want TooManyRequests", err)
	}
	expectWatchEvents(t, inside, fmt.Sprint("ADDED b ", r.putPod("here", "b", "", nil)))
}

func TestWatch_BookmarksAndStallTimeouts(t *testing.T) {
	r := podRig(t)
	for i := range 100 {
		r.putPod("here", fmt.Sprintf("%02d", i), "", nil)
	}
	synctest.Test(t, func(t *testing.T) {
		r.t = t
		pods, from := r.newResource(), r.store.Revision()
		o := podListOptions("app=none", "", from)
		o.Predicate.AllowWatchBookmarks = true
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		quiet, slow, unread := startWatch(ctx, t, pods, root, o), startWatch(t.Context(), t, pods, root, podListOptions("", "", 0)), startWatch(t.Context(), t, pods, root, podListOptions("", "", from))
		for range 100 {
			r.putPod("here", "busy", "", nil)
		}
		time.Sleep(20 * time.Second)
		for i := range 50 { // the stall timeout is longer during the initial events
			expectWatchEvents(t, slow, fmt.Sprintf("ADDED %02d %d", i, i+2))
		}
		time.Sleep(39 * time.Second)
		expectWatchEvents(t, quiet, fmt.Sprint("BOOKMARK  ", r.store.Revision()))
		expectWatchEvents(t, quiet, fmt.Sprint("BOOKMARK  ", r.applyRaftRequest(putToOtherResource)), watchEndedMarker) // just before the deadline

		// A watch that is closed for not reading has delivered a prefix without gaps, so the client can resume.
		n := int64(0)
		for e := range unread.ResultChan() {
			if n++; e.Object.(runtime.CacheableObject).GetObject().(*core.Pod).ResourceVersion != fmt.Sprint(from+n) {
				t.Fatalf("event %d is out of order", n)
			}
		}
		if n == 0 || n == 100 {
			t.Errorf("an unread watch got %d of 100 events, want some but not all", n)
		}
		for n = 50; len(slow.ResultChan()) > 0; n++ {
			expectWatchEvents(t, slow, fmt.Sprintf("ADDED %02d %d", n, n+2))
		}
		expectWatchEvents(t, slow, watchEndedMarker)
	})
}

func TestWatch_ExpiresWhenCRDChanges(t *testing.T) {
	for then, want := range map[int64][]string{1: {watchEndedMarker}, 0: {watchEndedMarker}, 2: {"ERROR 410", watchEndedMarker}} {
		r := podRig(t)
		var defined atomic.Int64
		defined.Store(1)
		r.config.Defined = defined.Load
		pods := r.newResource()
		w := startWatch(t.Context(), t, pods, root, podListOptions("", "", r.store.Revision()))
		defined.Store(then)
		r.putPod("here", "late", "", nil)
		expectWatchEvents(t, w, "ADDED late 2")
		pods.Stop()
		expectWatchEvents(t, w, want...)
	}
}
