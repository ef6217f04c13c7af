package namespace

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	discoveryfake "k8s.io/client-go/discovery/fake"
	metadatafake "k8s.io/client-go/metadata/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// fixedInventory covers the core group.
type fixedInventory struct {
	runtime.Inventory
	used []schema.GroupResource
	err  error
}

func (fixedInventory) Covers(r schema.GroupVersionResource) bool { return r.Group == "" }

func (i fixedInventory) UsedIn(context.Context, string) (sets.Set[schema.GroupResource], error) {
	return sets.New(i.used...), i.err
}

func managedBy(o *metav1.PartialObjectMetadata, manager string) *metav1.PartialObjectMetadata {
	o.ManagedFields = []metav1.ManagedFieldsEntry{{Manager: manager}}
	return o
}

func TestDeletion_SkipsTheDelayOnlyIfItServesNoPurpose(t *testing.T) {
	for name, test := range map[string]struct {
		object                *metav1.PartialObjectMetadata
		alsoUsed              []schema.GroupResource
		inventoryErr          error
		notFenced, aggregated bool
		wantDelay             bool
	}{
		"only generated objects":        {},
		"an Event":                      {object: object("Event", "shop", "started"), alsoUsed: []schema.GroupResource{corev1.Resource("events")}},
		"a peer that does not fence":    {notFenced: true, wantDelay: true},
		"an aggregated API":             {aggregated: true, wantDelay: true},
		"an inventory that fails":       {inventoryErr: errors.New("no leader"), wantDelay: true},
		"a Secret":                      {object: object("Secret", "shop", "keys"), alsoUsed: []schema.GroupResource{secrets.GroupResource()}, wantDelay: true},
		"another ConfigMap":             {object: object("ConfigMap", "shop", "settings"), wantDelay: true},
		"an applied default account":    {object: managedBy(object("ServiceAccount", "shop", "default"), "kubectl"), wantDelay: true},
		"a resource not yet discovered": {alsoUsed: []schema.GroupResource{{Group: "example.com", Resource: "crates"}}, wantDelay: true},
	} {
		t.Run(name, func(t *testing.T) {
			c, clock := runtimetest.New(t, terminatingNamespace("shop")), runtimetest.NewClock(time.Now())
			c.Clock = clock
			objects := []apiruntime.Object{managedBy(object("ConfigMap", "shop", "kube-root-ca.crt"), "controld")}
			if test.object != nil {
				objects = append(objects, test.object)
			}
			scheme := metadatafake.NewTestScheme()
			if err := metav1.AddMetaToScheme(scheme); err != nil {
				t.Fatal(err)
			}
			content := metadatafake.NewSimpleMetadataClient(scheme, objects...)
			served := func(version string, names ...string) *metav1.APIResourceList {
				list := &metav1.APIResourceList{GroupVersion: version}
				for _, name := range names {
					list.APIResources = append(list.APIResources, metav1.APIResource{Name: name, Namespaced: true, Verbs: metav1.Verbs{"delete", "list"}})
				}
				return list
			}
			lists := []*metav1.APIResourceList{served("v1", "configmaps", "events", "secrets", "serviceaccounts", "services")}
			if test.aggregated {
				lists = append(lists, served("wardle.example.com/v1", "flunders"))
			}
			inventory := fixedInventory{used: append(test.alsoUsed, corev1.Resource("configmaps"), corev1.Resource("serviceaccounts")), err: test.inventoryErr}
			ctl, err := NewWithInventory(c.Deps(), &delayRecordingQueue{}, content,
				&discoveryfake.FakeDiscovery{Fake: &clienttesting.Fake{Resources: lists}}, inventory, func() bool { return !test.notFenced })
			if err != nil {
				t.Fatal(err)
			}
			requested := func(verb, resource string) bool {
				return slices.ContainsFunc(content.Actions(), func(a clienttesting.Action) bool { return a.Matches(verb, resource) })
			}

			wait, err := ctl.Reconcile(t.Context(), "shop")
			if test.wantDelay {
				if err != nil || wait != 5*time.Second || requested("delete", "configmaps") || c.Writes() > 0 {
					t.Fatalf("got a wait of %v, the error %v and the requests %v, want 5s and no write", wait, err, content.Actions())
				}
				clock.Step(wait)
				wait, err = ctl.Reconcile(t.Context(), "shop")
			}
			finalized := slices.ContainsFunc(c.Actions(), func(a clienttesting.Action) bool { return a.GetSubresource() == "finalize" })
			if err != nil || wait != 0 || !finalized || !requested("delete", "configmaps") {
				t.Errorf("got a wait of %v, the error %v and finalized=%t, want the namespace emptied and finalized", wait, err, finalized)
			}
			if got, want := requested("list", "services"), test.inventoryErr != nil; got != want {
				t.Errorf("an unused resource was listed: got %t, want %t", got, want)
			}
			if got := requested("list", "flunders"); got != test.aggregated {
				t.Errorf("the aggregated resource was listed: got %t, want %t", got, test.aggregated)
			}
		})
	}
}

func TestDelays_StartAgainForANewNamespaceOfTheSameName(t *testing.T) {
	clock, ns := runtimetest.NewClock(time.Now()), terminatingNamespace("shop")
	d := delays{clock: clock, byName: map[string]delayStart{}}
	d.remaining(ns)
	clock.Step(2 * time.Second)
	if got := d.remaining(ns); got != 3*time.Second {
		t.Errorf("got %v, want 3s", got)
	}
	ns.UID = "second"
	if got := d.remaining(ns); got != 5*time.Second {
		t.Errorf("got %v for the new namespace, want 5s", got)
	}
}
