package writeroutes

import (
	"fmt"
	"math/rand/v2"
	"path"
	"reflect"
	"testing"

	"k8s.io/apimachinery/pkg/api/equality"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/diff"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kube-openapi/pkg/common"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	generated "k8s.io/kubernetes/pkg/generated/openapi"
	"sigs.k8s.io/randfill"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func openAPIConfig() *common.OpenAPIV3Config {
	return server.DefaultOpenAPIV3Config(generated.GetOpenAPIDefinitions, openapi.NewDefinitionNamer(legacyscheme.Scheme))
}

var withoutStorage = generic.RESTOptions{
	ResourcePrefix: "unused", StorageConfig: &storagebackend.ConfigForResource{},
	Decorator: func(*storagebackend.ConfigForResource, string, func(runtime.Object) (string, error), func() runtime.Object, func() runtime.Object,
		storage.AttrFunc, storage.IndexerFuncs, *cache.Indexers,
	) (storage.Interface, factory.DestroyFunc, error) {
		return nil, nil, nil
	},
}

func newFieldManager(converter managedfields.TypeConverter, kind schema.GroupVersionKind, subresource string, registry rest.Storage) *managedfields.FieldManager {
	var ignored map[fieldpath.APIVersion]fieldpath.Filter
	if strategy, ok := registry.(rest.ResetFieldsStrategy); ok {
		ignored = fieldpath.NewExcludeFilterSetMap(strategy.GetResetFields())
	}
	scheme, hub := legacyscheme.Scheme, schema.GroupVersion{Group: kind.Group, Version: runtime.APIVersionInternal}
	return must(managedfields.NewDefaultFieldManager(converter, runtime.UnsafeObjectConvertor(scheme), scheme, scheme, kind, hub, subresource, ignored))
}

// newFiller uses few distinct values, so that list keys are often equal, duplicated or empty.
func newFiller(seed int64) *randfill.Filler {
	return randfill.NewWithSeed(seed).NilChance(0.4).NumElements(0, 2).Funcs(
		func(s *string, c randfill.Continue) { *s = []string{"", "a", "b"}[c.Intn(3)] },
		func(n *int32, c randfill.Continue) { *n = c.Int31n(3) },
		func(q *apiresource.Quantity, c randfill.Continue) { q.Set(c.Int63n(3)) },
		func(v *intstr.IntOrString, c randfill.Continue) { *v = intstr.Parse([]string{"1", "a"}[c.Intn(2)]) },
		func(*[]metav1.ManagedFieldsEntry, randfill.Continue) {},
	)
}

// changeFields refills about half of the fields of the metadata, the spec and the status.
func changeFields(object runtime.Object, filler *randfill.Filler, random *rand.Rand) {
	for field, part := range reflect.ValueOf(object).Elem().Fields() {
		for _, value := range part.Fields() {
			if field.Name != "TypeMeta" && random.IntN(2) == 0 {
				filler.Fill(value.Addr().Interface())
			}
		}
	}
}

// ownership describes the managed fields without their order and exact times, which depend on the clock.
func ownership(object runtime.Object) map[string]string {
	owners := map[string]string{}
	for _, e := range object.(metav1.Object).GetManagedFields() {
		owners[fmt.Sprintln(e.Manager, e.Operation, e.APIVersion, e.Subresource, e.Time != nil)] = e.FieldsV1.GetRawString()
	}
	return owners
}

// varyManagers clears the times, and turns some entries into those of an apply or of a removed API version.
func varyManagers(object runtime.Object, kind schema.GroupVersionKind, random *rand.Rand) {
	entries := object.(metav1.Object).GetManagedFields()
	for i := range entries {
		entries[i].Time = nil
		switch random.IntN(12) {
		case 0, 1:
			entries[i].Operation = metav1.ManagedFieldsOperationApply
		case 2:
			entries[i].APIVersion = path.Join(kind.Group, "v1beta2")
		}
	}
}

func TestStructConverter_ManagedFieldsMatchUpstream(t *testing.T) {
	const seeds, writesPerSeed = 10, 6
	upstream := must(newUpstreamConverter(openAPIConfig()))
	for _, r := range resources {
		all := must(r.newRegistries(withoutStorage))
		for subresource, kindName := range r.kinds {
			t.Run(path.Join(r.name.Resource, subresource), func(t *testing.T) {
				kind := r.name.GroupVersion().WithKind(kindName)
				ours := newFieldManager(must(newStructConverter(upstream, kind, subresource)), kind, subresource, all[subresource])
				reference := newFieldManager(upstream, kind, subresource, all[subresource])
				wholeObject := newFieldManager(upstream, kind, "", nil)
				sharedObjects := 0
				for seed := range int64(seeds) {
					filler, random := newFiller(seed), rand.New(rand.NewPCG(uint64(seed), 0))
					live := must(legacyscheme.Scheme.New(kind))
					for write := range writesPerSeed {
						changed, manager := live.DeepCopyObject(), fmt.Sprint("manager-", random.IntN(3))
						changeFields(changed, filler, random)
						got := ours.UpdateNoErrors(live, changed.DeepCopyObject(), manager)
						want := reference.UpdateNoErrors(live, changed.DeepCopyObject(), manager)
						if !reflect.DeepEqual(ownership(got), ownership(want)) {
							t.Fatalf("seed %d, write %d: managed fields (-got +want):\n%.2000s", seed, write, diff.Diff(ownership(got), ownership(want)))
						}
						got.(metav1.Object).SetManagedFields(want.(metav1.Object).GetManagedFields())
						if !equality.Semantic.DeepEqual(got, want) {
							t.Fatalf("seed %d, write %d: object (-got +want):\n%.2000s", seed, write, diff.Diff(got, want))
						}
						if len(ownership(want)) > 1 {
							sharedObjects++
						}
						if write%3 == 0 { // This gives the spec an owner too.
							want = wholeObject.UpdateNoErrors(live, changed, manager)
						}
						live = want
						varyManagers(live, kind, random)
					}
				}
				if sharedObjects < seeds {
					t.Errorf("got %d results with several managers, want at least %d", sharedObjects, seeds)
				}
			})
		}
	}
}
