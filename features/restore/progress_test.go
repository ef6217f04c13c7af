package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta/testrestmapper"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes/scheme"
)

// slowPatches is an API in which each patch of a namespaced object takes a second.
type slowPatches struct{ dynamic.Interface }

type slowResource struct {
	dynamic.NamespaceableResourceInterface
}

type slowNamespace struct{ dynamic.ResourceInterface }

func (s slowPatches) Resource(r schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	return slowResource{s.Interface.Resource(r)}
}

func (s slowResource) Namespace(name string) dynamic.ResourceInterface {
	return slowNamespace{s.NamespaceableResourceInterface.Namespace(name)}
}

func (slowNamespace) Patch(context.Context, string, types.PatchType, []byte, metav1.PatchOptions, ...string) (*object, error) {
	<-time.After(time.Second)
	return &object{}, nil
}

func TestApply_RestoresMetadataInParallelWithProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sources := []string{shop}
		for i := range 200 {
			sources = append(sources, configMap(fmt.Sprint("c", i), "x"))
		}
		var lines []string
		cluster := &Cluster{Client: slowPatches{fakeAPI(t, shop)}, Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme)}
		cluster.ShowProgress = func(line string) { lines = append(lines, line) }
		start := time.Now()
		must(t, cluster.Apply(t.Context(), planFor(t, stateOf(t, sources...), stateOf(t, shop)), func(*Step, bool) {}))
		hasProgress := slices.ContainsFunc(lines, func(line string) bool { return strings.HasSuffix(line, " of 200 objects") })
		if took := time.Since(start); took > 20*time.Second || !hasProgress {
			t.Errorf("got the lines %q in %s, want progress, and at most 20s", lines, took)
		}
	})
}
