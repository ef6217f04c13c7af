package restore

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
)

func TestStart_RefusesANamespaceWithoutItsFinalImport(t *testing.T) {
	options := StartOptions{Namespaces: []string{"shop"}, EmptyVolumes: true}
	const pod = `{apiVersion: v1, kind: Pod, metadata: {name: db-0, namespace: shop,
		ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true}]}, status: {phase: Running}}`
	r := newImportRig(t)
	scale := func(replicas int64) {
		sets, err := r.old.resource(parseObject(t, source("apps/v1 StatefulSet", "db", "")).GroupVersionKind(), "shop")
		must(t, err)
		must(t, mergePatch(t.Context(), sets, "db", "spec", map[string]any{"replicas": replicas}))
	}
	scale(3)
	must(t, r.old.ensure(t.Context(), parseObject(t, pod)))
	must(t, r.runImport(t))
	before := r.contents(t)
	wantError(t, r.start(t, options), "shop (statefulset.apps/db)")
	if got := r.contents(t); !reflect.DeepEqual(got, before) {
		t.Errorf("after the refusal: got %v, want %v", got, before)
	}

	scale(0)
	must(t, r.runImport(t))
	wantError(t, r.start(t, options), "shop (pod/db-0)")
	r.options.Namespaces, r.options.Include = []string{"shop"}, []string{"secret/login"}
	must(t, r.runImport(t))
	wantError(t, r.start(t, options), "--skip-final-import")

	must(t, mergePatch(t.Context(), r.old.core("pods", "shop"), "db-0", "status", map[string]any{"phase": "Succeeded"}))
	r.options.Include = nil
	must(t, r.runImport(t))
	must(t, r.start(t, options))
	if got := r.dump(t); strings.Contains(got, runningKey) || number(r.contents(t)["shop/statefulset.apps/db"], "spec", "replicas") != 3 {
		t.Errorf("got %s, want three replicas and no annotation %s", got, runningKey)
	}
}

func TestStart_WarnsOfAnObjectThatHasTakenAHeldOnesName(t *testing.T) {
	r := newImportRig(t)
	must(t, r.runImport(t))
	const other = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: operator, namespace: operator},
		spec: {template: {spec: {containers: [{image: other}]}}}}`
	must(t, r.target.ensure(t.Context(), parseAsWritten(t, other)))
	plan, err := r.target.PlanStart(t.Context(), forceStart)
	must(t, err)
	must(t, r.target.Start(t.Context(), plan, ignoreProgress))
	var report strings.Builder
	must(t, plan.Print(&report))
	if plan.Warnings() != 1 || !strings.Contains(report.String(), warningDiffers) {
		t.Errorf("got %d warnings in %s, want one for the Deployment", plan.Warnings(), &report)
	}
}

func TestStart_RefusesANamedNamespaceThatIsBeingDeleted(t *testing.T) {
	r := newImportRig(t)
	must(t, r.runImport(t))
	must(t, mergePatch(t.Context(), r.target.core("namespaces", ""), "shop", "metadata", map[string]any{"deletionTimestamp": "2027-01-02T00:00:00Z"}))
	wantError(t, r.start(t, StartOptions{Namespaces: []string{"shop"}}), "is being deleted")
}

func (r *importRig) failRequests(verb, resource string) {
	r.api.PrependReactor(verb, resource, func(clienttesting.Action) (bool, runtime.Object, error) { return true, nil, errors.New("no answer") })
}

func TestStart_UnreadableEndpointsAreNoFaultOfThePods(t *testing.T) {
	r := newImportRig(t)
	must(t, r.runImport(t))
	r.failRequests("list", "endpointslices")
	wantError(t, r.start(t, StartOptions{EmptyVolumes: true, SkipFinalImport: true}), "operator/hook cannot be read: no answer")
}

func TestMountVolume_UnreadablePodGivesNoVerdict(t *testing.T) {
	r := newImportRig(t)
	must(t, r.runImport(t))
	r.api.PrependReactor("get", "nodes", func(clienttesting.Action) (bool, runtime.Object, error) { return true, &object{}, nil })
	r.api.PrependReactor("create", "pods", func(clienttesting.Action) (bool, runtime.Object, error) { return true, &object{}, nil })
	r.failRequests("get", "pods")
	_, err := r.target.MountVolume(t.Context(), "shop", "data", "a")
	wantError(t, err, "cannot tell whether")
}
