package restore

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/meta/testrestmapper"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
)

func fakeAPI(t *testing.T, sources ...string) *fake.FakeDynamicClient {
	t.Helper()
	var objects []runtime.Object
	for _, source := range sources {
		objects = append(objects, parseObject(t, source))
	}
	return fake.NewSimpleDynamicClient(runtime.NewScheme(), objects...)
}

// applyTo plans from the two states, applies the plan to api, and returns the creations and updates that it sent.
func applyTo(t *testing.T, api *fake.FakeDynamicClient, saved, live *State) (writes []string, err error) {
	t.Helper()
	plan, err := NewPlan(saved, live, Options{})
	if err != nil {
		t.Fatal(err)
	}
	cluster := &Cluster{Client: api, Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme), RetryFor: time.Minute}
	err = cluster.Apply(t.Context(), plan, func(*Step, bool) {})
	for _, action := range api.Actions() {
		if verb := action.GetVerb(); verb == "create" || verb == "update" {
			writes = append(writes, verb+" "+action.GetResource().Resource)
		}
	}
	return writes, err
}

func TestApply_ReservesTheVolumeBeforeWorkloadsStart(t *testing.T) {
	volume := volumeFor("data", "Retain")
	got, err := applyTo(t, fakeAPI(t, volume), stateOf(t, shop, statefulSet, boundClaim), stateOf(t, volume))
	want := []string{"create namespaces", "update persistentvolumes", "create persistentvolumeclaims", "create statefulsets"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestApply_VolumeTakenAfterPlanning(t *testing.T) {
	api := fakeAPI(t, shop, volumeFor("other", "Retain"))
	writes, err := applyTo(t, api, stateOf(t, shop, statefulSet, boundClaim), stateOf(t, shop, volumeFor("data", "Retain")))
	if len(writes) != 0 || err == nil || !strings.Contains(err.Error(), "no workload was restored") {
		t.Errorf("got %q, %v, want no write and an error", writes, err)
	}
}

func TestApply_KeepsWritesMadeAfterPlanning(t *testing.T) {
	api := fakeAPI(t, shop, configMap("changed", "newest"), configMap("deleted", "newest"))
	writes, err := applyTo(t, api, stateOf(t, shop, configMap("changed", "old"), configMap("deleted", "old")), stateOf(t, shop, configMap("changed", "new")))
	if len(writes) != 0 || err == nil {
		t.Errorf("got %q, %v, want no write and an error", writes, err)
	}
}

func TestApply_WaitsForAWebhookUpToTheLimit(t *testing.T) {
	for outage, wantSuccess := range map[time.Duration]bool{30 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			api, start := fakeAPI(t, shop), time.Now()
			api.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
				return time.Since(start) < outage, nil, apierrors.NewInternalError(errors.New("failed calling webhook"))
			})
			if _, err := applyTo(t, api, stateOf(t, shop, statefulSet), stateOf(t, shop)); (err == nil) != wantSuccess {
				t.Errorf("outage of %s: got %v, want success %t", outage, err, wantSuccess)
			}
		})
	}
}

func TestPreflight_SuggestsNoDeletionThatLosesVolumes(t *testing.T) {
	for source, wantDeletion := range map[string]bool{
		configMap("a", "x"): true, shop: false, boundClaim: false, statefulSet: false,
		`{apiVersion: example.com/v1, kind: Database, metadata: {name: db}}`: false,
	} {
		saved, live := parseObject(t, source), parseObject(t, source)
		live.SetLabels(map[string]string{"edited": "yes"})
		api := fake.NewSimpleDynamicClient(runtime.NewScheme(), live)
		api.PrependReactor("update", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewInvalid(schema.GroupKind{}, saved.GetName(), nil)
		})
		mapper, scope := meta.NewDefaultRESTMapper(nil), meta.RESTScopeNamespace
		if source == shop {
			scope = meta.RESTScopeRoot
		}
		mapper.Add(saved.GroupVersionKind(), scope)
		step := &Step{Ref: refOf(saved), Action: Revert, saved: saved, live: live}
		must(t, (&Cluster{Client: api, Mapper: mapper}).dryRun(t.Context(), &Plan{Steps: []*Step{step}}, (*Step).writes))
		if step.Action != Keep || strings.Contains(step.Warning, "delete it and") != wantDeletion {
			t.Errorf("%s: got %s with warning %q, want keep, and the advice to delete it: %t", step.Ref, step.Action, step.Warning, wantDeletion)
		}
	}
}

func TestApply_WorkloadsWaitOnlyForWebhooksOfOtherNamespaces(t *testing.T) {
	for namespace, wantSuccess := range map[string]bool{"shop": true, "other": false} {
		synctest.Test(t, func(t *testing.T) {
			api, start, running := fakeAPI(t, shop), time.Now(), false
			api.PrependReactor("create", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
				running = running || action.GetResource().Resource == "statefulsets"
				return !running, nil, apierrors.NewInternalError(errors.New(`failed calling webhook "h": Post "https://hook.` + namespace + `.svc:443/"`))
			})
			_, err := applyTo(t, api, stateOf(t, shop, statefulSet, configMap("a", "x")), stateOf(t, shop))
			if (err == nil) != wantSuccess || (time.Since(start) == 0) != wantSuccess {
				t.Errorf("webhook in %s: got %v after %s, want immediate success: %t", namespace, err, time.Since(start), wantSuccess)
			}
		})
	}
}

func TestApply_ExplainsHowToPassTheNamespacesOwnWebhook(t *testing.T) {
	for namespace, wantAdvice := range map[string]bool{"shop": true, "other": false} {
		synctest.Test(t, func(t *testing.T) {
			api := fakeAPI(t, shop)
			api.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
				return true, nil, apierrors.NewInternalError(errors.New(`failed calling webhook "h": Post "https://hook.` + namespace + `.svc:443/"`))
			})
			plan, err := NewPlan(stateOf(t, shop, statefulSet, source("v1 Secret", "a", "type: Opaque")), stateOf(t, shop), Options{})
			must(t, err)
			cluster := &Cluster{Client: api, Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme), RetryFor: time.Minute}
			var got string
			err = cluster.Apply(t.Context(), plan, func(step *Step, _ bool) { got = step.Error })
			if err == nil || strings.Contains(got, "failurePolicy") != wantAdvice {
				t.Errorf("webhook in %s: got %v and the step's error %q, want a failure, with advice: %t", namespace, err, got, wantAdvice)
			}
		})
	}
}

func TestApply_StatefulSetScaledUpAfterPlanning(t *testing.T) {
	api := fakeAPI(t, shop, database(5, "Delete"), databaseAutoscaler(1, 5))
	writes, err := applyTo(t, api, stateOf(t, shop, databaseAutoscaler(1, 2)), stateOf(t, shop, database(2, "Delete"), databaseAutoscaler(1, 5)))
	if len(writes) != 0 || err == nil {
		t.Errorf("got %q, %v, want no write and an error", writes, err)
	}
}

func TestApply_FinishedJobDoesNotBecomeAnOwner(t *testing.T) {
	claim := source("v1 PersistentVolumeClaim", "data, uid: old, ownerReferences: [{apiVersion: batch/v1, kind: Job, name: j}]", "spec: {}")
	for condition, want := range map[string]int{"Complete": 0, "Suspended": 1} {
		api := fakeAPI(t, shop, source("batch/v1 Job", "j", `status: {conditions: [{type: `+condition+`, status: "True"}]}`))
		if _, err := applyTo(t, api, stateOf(t, shop, claim), stateOf(t, shop)); err != nil {
			t.Fatal(err)
		}
		got, err := api.Tracker().Get(schema.GroupVersionResource{Version: "v1", Resource: "persistentvolumeclaims"}, "shop", "data")
		if err != nil || len(got.(*object).GetOwnerReferences()) != want {
			t.Errorf("%s Job: got %v, %v, want %d owners", condition, got, err, want)
		}
	}
}

func TestApply_ReportsTheWarningsOfTheAPI(t *testing.T) {
	var created atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPost:
			if !r.URL.Query().Has("dryRun") {
				created.Add(1)
			}
			w.Header().Set("Warning", `299 - "would violate PodSecurity"`)
			_, _ = io.Copy(w, r.Body)
		case r.URL.Path == "/apis":
			_, _ = io.WriteString(w, "{}")
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	cluster, err := Connect(&rest.Config{Host: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Mapper = testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme)
	saved := stateOf(t, shop, statefulSet, source("v1 Secret", "login", ""))
	preview, plan := planFor(t, saved, stateOf(t, shop)), planFor(t, saved, stateOf(t, shop))
	must(t, cluster.Preflight(t.Context(), preview))
	wantStep(t, preview, "create db", "would violate PodSecurity")
	if err := cluster.Apply(t.Context(), plan, func(*Step, bool) {}); err != nil || created.Load() != 2 {
		t.Fatalf("got %v and %d creations, want 2", err, created.Load())
	}
	wantStep(t, plan, "create db", "would violate PodSecurity")
	wantStep(t, plan, "create login", "hidden")
}

func TestIsTemporary_PolicyThatCouldNotReadItsParameter(t *testing.T) {
	for cause, want := range map[string]bool{
		`failed to configure binding: Get "https://127.0.0.1/api/v1/namespaces/a/configmaps/b": context deadline exceeded`: true,
		"failed expression: false": false,
	} {
		denial := apierrors.NewInvalid(schema.GroupKind{Kind: kindSecret}, "a", nil)
		denial.ErrStatus.Message = "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: " + cause
		if got := isTemporary(denial); got != want {
			t.Errorf("%s: got %t, want %t", cause, got, want)
		}
	}
}
