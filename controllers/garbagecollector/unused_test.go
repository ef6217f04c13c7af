package garbagecollector

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// widgetInventory has widgets as its only unused resource. A test can report their use and end AwaitUse separately.
type widgetInventory struct {
	runtime.Inventory
	used atomic.Bool
	wake chan struct{}
}

func (i *widgetInventory) IsUnused(r schema.GroupVersionResource) bool {
	return r == widgets && !i.used.Load()
}

func (i *widgetInventory) AwaitUse(ctx context.Context, _ schema.GroupVersionResource) {
	select {
	case <-i.wake:
	case <-ctx.Done():
	}
}

// startWithUnusedWidgets must run in a synctest bubble.
func startWithUnusedWidgets(t *testing.T) (*world, *widgetInventory) {
	w := prepare(t, []*metav1.APIResourceList{core(), custom()}, pod("top"))
	inventory := &widgetInventory{wake: make(chan struct{})}
	w.inventory = inventory
	w.run(t, []*metav1.APIResourceList{core()})
	time.Sleep(2*rediscovery + time.Second)
	if w.requested("list", "widgets") || w.requested("watch", "widgets") {
		t.Fatal("got a request for widgets, want none while there are none")
	}
	return w, inventory
}

// startWithUnlistableWidgets must run in a synctest bubble. The watch of widgets was postponed, and its first list fails.
func startWithUnlistableWidgets(t *testing.T) *world {
	handlers := utilruntime.ErrorHandlers // The default handlers pace themselves by the real clock.
	utilruntime.ErrorHandlers = nil
	t.Cleanup(func() { utilruntime.ErrorHandlers = handlers })
	w, inventory := startWithUnusedWidgets(t)
	w.client.PrependReactor("list", "widgets", func(clienttesting.Action) (bool, apiruntime.Object, error) {
		return true, nil, apierrors.NewServiceUnavailable("the conversion webhook is down")
	})
	inventory.used.Store(true)
	close(inventory.wake)
	synctest.Wait()
	return w
}

func (w *world) requested(verb, resource string) bool {
	return slices.ContainsFunc(w.client.Actions(), func(a clienttesting.Action) bool { return a.Matches(verb, resource) })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestUnusedResource_FirstObjectIsCollected(t *testing.T) {
	for name, wakes := range map[string]bool{"the wait ends": true, "an aggregated API takes the resource over": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, inventory := startWithUnusedWidgets(t)
				must(t, w.client.Tracker().Add(item("example.com/v1", "Widget", "ns", "stray", owner("Pod", "gone"))))
				inventory.used.Store(true)
				if wakes {
					close(inventory.wake)
				} else {
					time.Sleep(rediscovery)
				}
				if time.Sleep(time.Second); w.names(t, widgets) != "" {
					t.Error("the widget remains, want it collected")
				}
			})
		})
	}
}

func TestUnusedResource_OrphaningWaitsForItsFirstObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, inventory := startWithUnusedWidgets(t)
		must(t, w.client.Tracker().Add(item("example.com/v1", "Widget", "ns", "kept", owner("Pod", "top"))))
		inventory.used.Store(true)
		top := pod("top")
		top.DeletionTimestamp, top.Finalizers = new(metav1.Now()), []string{metav1.FinalizerOrphanDependents}
		must(t, w.client.Tracker().Update(pods, top, "ns"))
		if time.Sleep(5 * time.Second); w.requested("patch", "pods") {
			t.Fatal("the finalizer was removed, want it kept until the widget is listed")
		}
		close(inventory.wake)
		if time.Sleep(time.Second); !w.requested("patch", "widgets") || !w.requested("patch", "pods") {
			t.Errorf("got the requests %v, want the widget orphaned and the finalizer removed", w.client.Actions())
		}
	})
}

func TestUnusedResource_OwnerIsDeletedBeforeItsWatchStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, inventory := startWithUnusedWidgets(t)
		must(t, w.client.Tracker().Add(item("example.com/v1", "Widget", "ns", "brief")))
		inventory.used.Store(true)
		must(t, w.client.Tracker().Add(pod("dependent", owner("Widget", "brief"))))
		time.Sleep(time.Second)
		must(t, w.client.Tracker().Delete(widgets, "ns", "brief"))
		inventory.used.Store(false)
		close(inventory.wake)
		if time.Sleep(time.Second); w.names(t, pods) != "top" {
			t.Errorf("got the pods %q, want the dependent collected", w.names(t, pods))
		}
	})
}

func TestUnusedResource_FailingFirstListDelaysOnlyRelatedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithUnlistableWidgets(t)
		must(t, w.client.Tracker().Add(pod("unrelated", owner("Pod", "gone"))))
		must(t, w.client.Tracker().Add(pod("related", owner("Widget", "gone"))))
		if time.Sleep(time.Second); w.names(t, pods) != "related top" {
			t.Errorf("got the pods %q, want only the unrelated one collected", w.names(t, pods))
		}
		if time.Sleep(syncTimeout); w.names(t, pods) != "top" {
			t.Errorf("got the pods %q after the timeout, want both collected", w.names(t, pods))
		}
	})
}

func TestUnusedResource_OwnerIsDeletedWithoutEverBeingListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWithUnlistableWidgets(t)
		must(t, w.client.Tracker().Add(item("example.com/v1", "Widget", "ns", "unseen")))
		must(t, w.client.Tracker().Add(pod("dependent", owner("Widget", "unseen"))))
		if time.Sleep(syncTimeout + time.Second); w.names(t, pods) != "dependent top" {
			t.Fatalf("got the pods %q, want the dependent kept while its owner exists", w.names(t, pods))
		}
		must(t, w.client.Tracker().Delete(widgets, "ns", "unseen"))
		if time.Sleep(unobservedOwnerRecheck); w.names(t, pods) != "top" {
			t.Errorf("got the pods %q, want the dependent collected", w.names(t, pods))
		}
	})
}
