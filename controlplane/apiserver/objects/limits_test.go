package objects_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	kstorage "k8s.io/apiserver/pkg/storage"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/kubernetes/pkg/apis/core"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
)

func TestWatch_SlowClientFallsBehindCompaction(t *testing.T) {
	const changes = 200
	for _, c := range []struct {
		name               string
		withState, compact bool
	}{{"within the history", false, false}, {"behind it", false, true}, {"behind it during the initial events", true, true}} {
		r := podRig(t)
		for i := range changes {
			r.putPod("here", fmt.Sprint(i), "", nil)
		}
		synctest.Test(t, func(t *testing.T) {
			r.t = t
			from := r.store.Revision()
			if c.withState {
				from = 0
			}
			w := startWatch(t.Context(), t, r.newResource(), root, podListOptions("", "", from))
			for range changes {
				r.putPod("here", "busy", "", nil)
			}
			if synctest.Wait(); c.compact {
				r.compact(r.store.Revision())
			}
			got := 0
			for tick := time.Tick(250 * time.Millisecond); got < changes; got++ {
				<-tick
				if _, open := <-w.ResultChan(); !open {
					break
				}
			}
			if ended := got < changes/4; ended != c.compact || !ended && got != changes {
				t.Errorf("%s: got %d of %d events, want the watch to end early: %t", c.name, got, changes, c.compact)
			}
		})
	}
}

func TestWatch_OnPartitionedPeer(t *testing.T) {
	r := podRig(t)
	watchable, cutOff := context.WithCancel(t.Context())
	r.config.Watchable = func() context.Context { return watchable }
	from, pods := r.putPod("here", "a", "", nil), r.newResource()
	w := startWatch(t.Context(), t, pods, root, podListOptions("", "", from))
	cutOff()
	if _, err := pods.Watch(t.Context(), root, podListOptions("", "", from)); !apierrors.IsTooManyRequests(err) {
		t.Fatalf("a new watch: got %v, want 429", err)
	}
	expectWatchEvents(t, w, watchEndedMarker)
	if err := pods.GetList(t.Context(), root, podListOptions("", "", from), &core.PodList{}); err != nil {
		t.Errorf("a list that accepts old data: got %v, want it served", err)
	}
}

func TestWatch_CRDChangedBeforeStorageWasBuilt(t *testing.T) {
	r := podRig(t)
	r.config.Defined, r.config.StopsOnRedefinition = func() int64 { return 1 }, true
	pods := r.newResource()
	w := startWatch(t.Context(), t, pods, root, podListOptions("", "", r.store.Revision()))
	pods.Stop()
	expectWatchEvents(t, w, "ERROR 410", watchEndedMarker)
}

func TestWatch_ResumesFromListUnderOldCRD(t *testing.T) {
	for name, c := range map[string]struct {
		builtIn, compacted bool
		want               string
	}{
		"the definition has just changed":          {want: "ERROR 410"},
		"the definition is older than the history": {compacted: true, want: "ADDED late 4"},
		"a built-in resource":                      {builtIn: true, want: "ADDED late 4"},
	} {
		t.Run(name, func(t *testing.T) {
			r := podRig(t)
			defined := r.applyRaftRequest(putToOtherResource)
			if !c.builtIn {
				r.config.Defined = func() int64 { return defined }
			}
			listed := r.applyRaftRequest(putToOtherResource) // the storage of the old definition still serves
			r.putPod("here", "late", "", nil)
			if c.compacted {
				r.compact(listed)
			}
			pods := r.newResource()
			expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "", listed)), c.want)

			r.putPod("here", "later", "", nil)
			expectWatchEvents(t, startWatch(t.Context(), t, pods, root, podListOptions("", "", listed+1)), "ADDED later 5")
		})
	}
}

func TestBudget_CountsDecryptedObjects(t *testing.T) {
	const prefix, count, limit = "k8s:enc:some:v1:key:", 100, 10_000
	r := podRig(t)
	r.config.Transformer, r.config.Budget = storagetesting.NewPrefixTransformer([]byte(prefix), false), objects.NewBudget(limit, time.Hour)
	for i := range count {
		r.putRawValue(fmt.Sprint("here/", i), append([]byte(prefix), must(runtime.Encode(r.codec, &core.Pod{}))...))
	}
	pods := r.newResource()
	for range 2 {
		r.codec.decodeCalls.Store(0)
		for i := range count {
			if err := pods.Get(t.Context(), fmt.Sprint(root, "/here/", i), kstorage.GetOptions{ResourceVersion: "0"}, &core.Pod{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Each kept object is charged at least 256 bytes.
	if kept, spent := count-r.codec.decodeCalls.Load(), r.config.Budget.Spent(); kept == 0 || kept > limit/256 || spent > limit {
		t.Errorf("got %d objects kept for %d bytes, want some, within %d bytes", kept, spent, limit)
	}
	for i := range count {
		r.remove(fmt.Sprint("here/", i))
	}
	if must(pods.Stats(t.Context())); r.config.Budget.Spent() != 0 {
		t.Errorf("got %d bytes spent for deleted objects, want 0", r.config.Budget.Spent())
	}
}
