package namespacerestore

import (
	"errors"
	"slices"
	"strings"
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
		(&Cluster{Client: api, Mapper: mapper}).Preflight(t.Context(), &Plan{Steps: []*Step{step}})
		if step.Action != Keep || strings.Contains(step.Warning, "delete it and") != wantDeletion {
			t.Errorf("%s: got %s with warning %q, want keep, and the advice to delete it: %t", step.Ref, step.Action, step.Warning, wantDeletion)
		}
	}
}
