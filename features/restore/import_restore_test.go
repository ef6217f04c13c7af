package restore

import (
	"path"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// savedShop returns the namespace shop from a snapshot file with the target's Namespaces and import records.
func (r *importRig) savedShop(t *testing.T) *State {
	s := store.New(store.Options{})
	for resource, namespace := range map[string]string{"namespaces": "", "secrets": metav1.NamespaceSystem} {
		must(t, forEachObject(t.Context(), r.target.core(resource, namespace), func(o *object) error {
			value, err := o.MarshalJSON()
			must(t, err)
			key := path.Join("/registry", resource, namespace, o.GetName())
			value = []byte(strings.ReplaceAll(string(value), "new-shop", "earlier-uid"))
			return s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value}}).Err
		}))
	}
	file := Source{Path: filepath.Join(t.TempDir(), "snapshot.db"), NewDecrypt: func([]byte) Decrypt { return nil }}
	snapshot := s.Snapshot()
	defer snapshot.Close()
	must(t, etcddb.Write(file.Path, snapshot, etcddb.Origin{Cluster: 1}))
	saved, err := ReadSnapshot(t.Context(), file, "shop")
	must(t, err)
	return saved
}

func TestRestore_HeldNamespaceStartsOnlyWithAllItsObjects(t *testing.T) {
	r := newImportRig(t)
	must(t, r.runImport(t))
	complete, partial := r.savedShop(t), r.savedShop(t)
	partial.records[recordHeld] = partial.records[recordHeld][1:]

	r = newImportRig(t)
	plan := planFor(t, partial, stateOf(t))
	wantStep(t, plan, "create shop", "cannot be read")
	must(t, r.target.Apply(t.Context(), plan, ignoreProgress))
	wantError(t, r.start(t, forceStart), "are missing")

	live := stateOf(t)
	live.objects[Ref{kindNamespace, "shop"}] = r.contents(t)["/namespace/shop"]
	for rig, state := range map[*importRig]*State{r: live, newImportRig(t): stateOf(t)} {
		plan = planFor(t, complete, state)
		must(t, rig.target.Apply(t.Context(), plan, ignoreProgress))
		must(t, rig.start(t, forceStart))
		if plan.Warnings() > 0 || rig.contents(t)["shop/statefulset.apps/db"] == nil {
			t.Errorf("got %d warnings and %s, want no warning and the StatefulSet", plan.Warnings(), rig.dump(t))
		}
	}
}

func TestNewPlan_KeepsImportProgress(t *testing.T) {
	held := source("v1 Namespace", "shop, labels: {tripod.dev/import: held, tripod.dev/import-hold: 'true'}, annotations: {"+heldCountKey+": '1'}", "")
	saved := stateOf(t, held, source("v1 PersistentVolumeClaim", "data, annotations: {"+dataSourceKey+": /old}", ""),
		source("v1 Pod", "mount, labels: {"+mountLabel+": 'true'}", "spec: {}"))
	plan := planFor(t, saved, stateOf(t, source("v1 Namespace", "shop, labels: {tripod.dev/import: started}", ""), source("v1 PersistentVolumeClaim", "data", "")))
	wantStep(t, plan, "keep shop", "stays started")
	wantStep(t, plan, "keep data", "")
	wantStep(t, plan, "skip mount", "")
	wantStep(t, planFor(t, stateOf(t, shop), stateOf(t, held)), "keep shop", "")
}
