package namespacerestore

import (
	"reflect"
	"strings"
	"testing"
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
