package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/managedfields/managedfieldstest"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// testCluster has one peer's directory, a leader, and an API with Kubernetes' own server-side apply. It lives in a
// synctest bubble.
type testCluster struct {
	*testing.T
	kube       *fake.Clientset
	watcher    *ManifestWatcher
	peers      map[string]string
	history    ClusterHistory
	changed    chan struct{}
	stopLeader func() // ends the leader's term

	mu      sync.Mutex
	objects map[string]*unstructured.Unstructured // by kind/name
	serial  int
	// writeHistory has "+kind/name" for each creation by the applier, and "-kind/name" for each deletion.
	writeHistory []string
	// beforeWrite, if set, is called before each write to an object or a record, and may refuse it.
	beforeWrite func(key string) error
}

var testKinds = map[string]schema.GroupVersionKind{
	"namespaces": {Version: "v1", Kind: "Namespace"}, "configmaps": {Version: "v1", Kind: "ConfigMap"}, "pods": {Version: "v1", Kind: "Pod"},
	"serviceaccounts": {Version: "v1", Kind: "ServiceAccount"}, "jobs": {Group: "batch", Version: "v1", Kind: "Job"},
	"secrets": {Version: "v1", Kind: "Secret"}, "statefulsets": {Group: "apps", Version: "v1", Kind: "StatefulSet"},
	"databases": {Group: "example.com", Version: "v1", Kind: "Database"}, "horizontalpodautoscalers": {Group: "autoscaling", Version: "v2", Kind: "HorizontalPodAutoscaler"},
	"customresourcedefinitions": {Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"},
}

func withTestCluster(t *testing.T, test func(c *testCluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{T: t, kube: fake.NewSimpleClientset(), peers: map[string]string{"1": "one"}, changed: make(chan struct{}, 1), objects: map[string]*unstructured.Unstructured{}}
		c.history.ID, c.watcher = "cluster", c.newWatcher("1", t.TempDir())
		lists := map[string]*metav1.APIResourceList{}
		for resource, kind := range testKinds {
			gv := kind.GroupVersion().String()
			if lists[gv] == nil {
				lists[gv] = &metav1.APIResourceList{GroupVersion: gv}
				c.kube.Resources = append(c.kube.Resources, lists[gv])
			}
			lists[gv].APIResources = append(lists[gv].APIResources, metav1.APIResource{Name: resource, Kind: kind.Kind, Namespaced: kind.Kind != "Namespace" && kind.Kind != "CustomResourceDefinition"})
		}
		c.kube.PrependReactor("*", "secrets", c.onRecord)
		c.startLeader()
		defer func() { c.stopLeader() }()
		test(c)
	})
}

func (c *testCluster) newWatcher(id, dir string) *ManifestWatcher {
	return &ManifestWatcher{
		Dir: dir, ID: id, API: c.kube.CoreV1(), Peers: func() map[string]string { return c.peers }, Log: slog.New(slog.DiscardHandler),
		History: func(context.Context) (ClusterHistory, error) { return c.history, nil },
	}
}

// onRecord gives records resource versions, and signals their changes.
func (c *testCluster) onRecord(action clienttesting.Action) (bool, runtime.Object, error) {
	if action.GetVerb() == "list" || action.GetVerb() == "get" {
		return false, nil, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.beforeWrite != nil {
		if err := c.beforeWrite("record"); err != nil {
			return true, nil, err
		}
	}
	if write, ok := action.(clienttesting.CreateAction); ok {
		s := write.GetObject().(*v1.Secret)
		if old, err := c.kube.Tracker().Get(action.GetResource(), action.GetNamespace(), s.Name); err == nil && action.GetVerb() == "update" && old.(*v1.Secret).ResourceVersion != s.ResourceVersion {
			return true, nil, apierrors.NewConflict(v1.Resource("secrets"), s.Name, errors.New("stale"))
		}
		c.serial++
		s.ResourceVersion = strconv.Itoa(c.serial)
	}
	select {
	case c.changed <- struct{}{}:
	default:
	}
	return false, nil, nil
}

// startLeader starts a leader that knows only what the records say.
func (c *testCluster) startLeader() {
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	running.Go(func() {
		Applier{Kube: c.kube, Dynamic: testAPI{c: c}, Changed: c.changed, Peers: func() map[string]string { return c.peers }, Log: slog.New(slog.DiscardHandler)}.Run(ctx)
	})
	c.stopLeader = func() { cancel(); running.Wait() }
}

// advanceClock advances the bubble's clock, and waits until the leader is idle.
func (c *testCluster) advanceClock(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (c *testCluster) settle() { c.advanceClock(40 * time.Second) }

func (c *testCluster) manifestPath(name string) string { return filepath.Join(c.watcher.Dir, name) }

// writeManifestFile saves a file with a modification time that no other has.
func (c *testCluster) writeManifestFile(name string, documents ...string) {
	c.Helper()
	must(c.T, os.WriteFile(c.manifestPath(name), []byte(strings.Join(documents, "\n---\n")), 0o600))
	c.advanceClock(time.Second)
	must(c.T, os.Chtimes(c.manifestPath(name), time.Now(), time.Now()))
}

func (c *testCluster) syncDirectory() {
	c.Helper()
	must(c.T, c.watcher.SyncAll(c.Context()))
	c.settle()
}

func (c *testCluster) install(name string, documents ...string) {
	c.Helper()
	c.writeManifestFile(name, documents...)
	c.syncDirectory()
}

// uninstall deletes a file, and then removes its application by name.
func (c *testCluster) uninstall(file string) {
	c.Helper()
	must(c.T, os.Remove(c.manifestPath(file)))
	must(c.T, c.watcher.Uninstall(c.Context(), strings.TrimSuffix(file, ".yaml"), false))
	c.settle()
}

func (c *testCluster) remove(name string) {
	c.Helper()
	must(c.T, c.watcher.Remove(c.Context(), name, false))
	c.settle()
}

func (c *testCluster) rename(from, to string) {
	c.Helper()
	must(c.T, os.Rename(c.manifestPath(from), c.manifestPath(to)))
}

// status returns a zero Status for an application that the cluster does not have.
func (c *testCluster) status(name string) Status {
	c.Helper()
	all, err := c.watcher.Status(c.Context())
	must(c.T, err)
	if i := slices.IndexFunc(all, func(s Status) bool { return s.Name == name }); i >= 0 {
		return all[i]
	}
	return Status{}
}

func (c *testCluster) wantState(name, state, problem string) {
	c.Helper()
	if s := c.status(name); s.State != state || !strings.Contains(s.Problem, problem) {
		c.Errorf("application %s: got %+v, want state %q with a problem that has %q", name, s, state, problem)
	}
}

func (c *testCluster) object(key string) *unstructured.Unstructured {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.objects[key].DeepCopy()
}

// wantField compares a field as fmt prints it. A missing object is "absent".
func (c *testCluster) wantField(key, path, want string) {
	c.Helper()
	got := "absent"
	if o := c.object(key); o != nil {
		value, _, _ := unstructured.NestedFieldNoCopy(o.Object, strings.Split(path, ".")...)
		got = fmt.Sprint(value)
	}
	if got != want {
		c.Errorf("%s of %s: got %s, want %s", path, key, got, want)
	}
}

// wantHistory compares the creations and deletions since its last call.
func (c *testCluster) wantHistory(want string) {
	c.Helper()
	if got := c.takeHistory(); got != want {
		c.Errorf("history: got %q, want %q", got, want)
	}
}

func (c *testCluster) takeHistory() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	history := strings.Join(c.writeHistory, " ")
	c.writeHistory = nil
	return history
}

func (c *testCluster) setBeforeWriteHook(f func(key string) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.beforeWrite = f
}

// applyAs applies a manifest as someone else. With recreate, the object gets a new UID.
func (c *testCluster) applyAs(manager, manifest string, recreate bool) {
	c.Helper()
	objects, err := Parse([]byte(manifest))
	must(c.T, err)
	o := objects[0]
	if o.GetKind() != "Namespace" && o.GetKind() != "CustomResourceDefinition" {
		o.SetNamespace("default")
	}
	if recreate {
		c.mu.Lock()
		delete(c.objects, o.GetKind()+"/"+o.GetName())
		c.mu.Unlock()
	}
	_, err = testResource{c: c, kind: o.GroupVersionKind()}.Apply(c.Context(), o.GetName(), o, metav1.ApplyOptions{FieldManager: manager, Force: true})
	must(c.T, err)
	c.takeHistory()
}

func configMap(name, data string) string {
	return "{apiVersion: v1, kind: ConfigMap, metadata: {name: " + name + "}, data: {" + data + "}}"
}

type testAPI struct{ c *testCluster }

func (a testAPI) Resource(r schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	return testResource{c: a.c, kind: testKinds[r.Resource]}
}

// testResource has the calls that the applier makes. Names are unique across namespaces.
type testResource struct {
	dynamic.NamespaceableResourceInterface
	c    *testCluster
	kind schema.GroupVersionKind
}

func (r testResource) Namespace(string) dynamic.ResourceInterface { return r }

func (r testResource) Get(_ context.Context, name string, _ metav1.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	if o := r.c.object(r.kind.Kind + "/" + name); o != nil {
		return o, nil
	}
	return nil, apierrors.NewNotFound(schema.GroupResource{}, name)
}

// mutateObject replaces an object with the result of f; nil stands for an absent object.
func (r testResource) mutateObject(name string, f func(live *unstructured.Unstructured) (*unstructured.Unstructured, error)) (*unstructured.Unstructured, error) {
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	key := r.kind.Kind + "/" + name
	if r.c.beforeWrite != nil {
		if err := r.c.beforeWrite(key); err != nil {
			return nil, err
		}
	}
	live := r.c.objects[key]
	o, err := f(live.DeepCopy())
	switch r.c.serial++; {
	case err != nil:
		return nil, err
	case o == nil && live != nil:
		r.c.writeHistory = append(r.c.writeHistory, "-"+key)
	case o != nil && live == nil:
		o.SetUID(types.UID(strconv.Itoa(r.c.serial)))
		r.c.writeHistory = append(r.c.writeHistory, "+"+key)
	}
	r.c.objects[key] = o
	return o.DeepCopy(), nil
}

func (r testResource) Apply(ctx context.Context, name string, o *unstructured.Unstructured, options metav1.ApplyOptions, _ ...string) (*unstructured.Unstructured, error) {
	if text, found, _ := unstructured.NestedString(o.Object, "data", "apiWarning"); found {
		WarningHandler{}.HandleWarningHeaderWithContext(ctx, 299, "-", text)
	}
	return r.mutateObject(name, func(live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
		if live == nil {
			live = &unstructured.Unstructured{}
			live.SetGroupVersionKind(r.kind)
		} else if r.kind.Kind == "Job" {
			if err := validateJobUpdate(live, o); err != nil {
				return nil, err
			}
		}
		merged, err := managedfieldstest.NewFakeFieldManager(managedfields.NewDeducedTypeConverter(), r.kind).Apply(live, o.DeepCopy(), options.FieldManager, options.Force)
		if err != nil {
			return nil, err
		}
		result := merged.(*unstructured.Unstructured)
		result.SetUID(live.GetUID())
		return result, nil
	})
}

func validateJobUpdate(live, o *unstructured.Unstructured) error {
	before, _, _ := unstructured.NestedFieldNoCopy(live.Object, "spec", "template")
	after, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "template")
	var errs field.ErrorList
	if fmt.Sprint(before) != fmt.Sprint(after) {
		errs = append(errs, field.Invalid(field.NewPath("spec", "template"), "", "field is immutable"))
	}
	if after == "invalid" {
		errs = append(errs, field.Required(field.NewPath("spec", "template", "spec", "containers"), ""))
	}
	if len(errs) == 0 {
		return nil
	}
	return apierrors.NewInvalid(o.GroupVersionKind().GroupKind(), o.GetName(), errs)
}

// Patch merges the fields below metadata and spec.
func (r testResource) Patch(_ context.Context, name string, _ types.PatchType, body []byte, _ metav1.PatchOptions, _ ...string) (*unstructured.Unstructured, error) {
	return r.mutateObject(name, func(live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
		var patch map[string]map[string]any
		err := json.Unmarshal(body, &patch)
		for section, fields := range patch {
			for key, value := range fields {
				err = errors.Join(err, unstructured.SetNestedField(live.Object, value, section, key))
			}
		}
		return live, err
	})
}

func (r testResource) Delete(_ context.Context, name string, options metav1.DeleteOptions, _ ...string) error {
	_, err := r.mutateObject(name, func(live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
		if live != nil && live.GetUID() != *options.Preconditions.UID {
			return nil, apierrors.NewConflict(schema.GroupResource{}, name, errors.New("another UID"))
		}
		return nil, nil
	})
	return err
}
