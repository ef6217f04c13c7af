package storage_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/apis/example"
	"k8s.io/apiserver/pkg/features"
	kstorage "k8s.io/apiserver/pkg/storage"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value/encrypt/identity"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	featuregatetesting "k8s.io/component-base/featuregate/testing"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func podAttrs(obj runtime.Object) (labels.Set, fields.Set, error) {
	pod, ok := obj.(*example.Pod)
	if !ok {
		return nil, nil, errors.New("not a pod")
	}
	return pod.Labels, fields.Set{
		"metadata.name":      pod.Name,
		"metadata.namespace": pod.Namespace,
		"spec.nodeName":      pod.Spec.NodeName,
		"spec.restartPolicy": string(pod.Spec.RestartPolicy),
		"status.phase":       string(pod.Status.Phase),
	}, nil
}

// newCached puts package objects on a rig's storage.
func newCached(t *testing.T) (*rig, kstorage.Interface) {
	t.Helper()
	r := newRig(t, func(o *rigOptions) { o.transformer = identity.NewEncryptCheckTransformer() })
	front, err := objects.New(objects.Config{
		Source: r.backend.Source(), Storage: r.storage, ResourcePrefix: "/pods/", Codec: r.codec, Transformer: r.transformer,
		Name: pods, New: newPod, Attrs: podAttrs,
		Triggers: kstorage.IndexerFuncs{"spec.nodeName": func(obj runtime.Object) string { return obj.(*example.Pod).Spec.NodeName }},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(front.Stop)
	return r, front
}

// TestDecoratedAreUpstreams: a registry that changes what it has read would be passed over by encoded items.
func TestDecoratedAreUpstreams(t *testing.T) {
	var found []string
	for _, module := range []string{"k8s.io/kubernetes", "k8s.io/apiextensions-apiserver", "k8s.io/kube-aggregator"} {
		source := os.DirFS(prerequisite.Module(t, module) + "/pkg/registry")
		if err := fs.WalkDir(source, ".", func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			b, err := fs.ReadFile(source, path)
			if regexp.MustCompile(`\.Decorator = |\bDecorator: `).Match(b) && !strings.HasPrefix(path, "registrytest/") {
				found = append(found, path)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{"core/persistentvolumeclaim/storage/storage.go", "core/service/storage/storage.go"}; !slices.Equal(found, want) {
		t.Errorf("upstream has decorators in %v: `decorated` in restoptions.go is for %v", found, want)
	}
}

// TestSuiteCached is upstream's suite with package objects in front, as the API server has it.
func TestSuiteCached(t *testing.T) {
	cached := func(f func(context.Context, *testing.T, kstorage.Interface)) func(*testing.T) {
		return func(t *testing.T) {
			_, s := newCached(t)
			f(context.Background(), t, s)
		}
	}
	for name, f := range map[string]func(*testing.T){
		"CreateWithTTL":                      cached(storagetesting.RunTestCreateWithTTL),
		"CreateWithKeyExist":                 cached(storagetesting.RunTestCreateWithKeyExist),
		"Get":                                cached(storagetesting.RunTestGet),
		"UnconditionalDelete":                cached(storagetesting.RunTestUnconditionalDelete),
		"ConditionalDelete":                  cached(storagetesting.RunTestConditionalDelete),
		"DeleteWithSuggestion":               cached(storagetesting.RunTestDeleteWithSuggestion),
		"DeleteWithSuggestionAndConflict":    cached(storagetesting.RunTestDeleteWithSuggestionAndConflict),
		"DeleteWithConflict":                 cached(storagetesting.RunTestDeleteWithConflict),
		"DeleteWithSuggestionOfDeleted":      cached(storagetesting.RunTestDeleteWithSuggestionOfDeletedObject),
		"ValidateDeletionWithSuggestion":     cached(storagetesting.RunTestValidateDeletionWithSuggestion),
		"PreconditionalDeleteWithSuggestion": cached(storagetesting.RunTestPreconditionalDeleteWithSuggestion),
		"ListPaging":                         cached(storagetesting.RunTestListPaging),
		"GetListRecursivePrefix":             cached(storagetesting.RunTestGetListRecursivePrefix),
		"KeySchema":                          cached(storagetesting.RunTestKeySchema),
		"NamespaceScopedList":                cached(storagetesting.RunTestNamespaceScopedList),
		"GuaranteedUpdateWithTTL":            cached(storagetesting.RunTestGuaranteedUpdateWithTTL),
		"GuaranteedUpdateWithConflict":       cached(storagetesting.RunTestGuaranteedUpdateWithConflict),
		"GuaranteedUpdateSuggestionConflict": cached(storagetesting.RunTestGuaranteedUpdateWithSuggestionAndConflict),
		"Watch":                              cached(storagetesting.RunTestWatch),
		"DeleteTriggerWatch":                 cached(storagetesting.RunTestDeleteTriggerWatch),
		"WatchFromNonZero":                   cached(storagetesting.RunTestWatchFromNonZero),
		"DelayedWatchDelivery":               cached(storagetesting.RunTestDelayedWatchDelivery),
		"WatchContextCancel":                 cached(storagetesting.RunTestWatchContextCancel),
		"WatchSemantics":                     cached(storagetesting.RunWatchSemantics),
		"WatchSemanticInitialEventsExtended": cached(storagetesting.RunWatchSemanticInitialEventsExtended),
		"WatchListMatchSingle":               cached(storagetesting.RunWatchListMatchSingle),
		"WatcherTimeout":                     cached(storagetesting.RunTestWatcherTimeout),
		"WatchDeleteEventHasLatestRV":        cached(storagetesting.RunTestWatchDeleteEventObjectHaveLatestRV),
		"WatchInitializationSignal":          cached(storagetesting.RunTestWatchInitializationSignal),
		"NamespaceScopedWatch":               cached(storagetesting.RunTestNamespaceScopedWatch),
		"SendInitialEventsBackward":          cached(storagetesting.RunSendInitialEventsBackwardCompatibility),
		"BookmarksHaveCorrectRV":             cached(storagetesting.RunTestOptionalWatchBookmarksWithCorrectResourceVersion),
		"WatchDispatchBookmarkEvents": cached(func(ctx context.Context, t *testing.T, s kstorage.Interface) {
			storagetesting.RunTestWatchDispatchBookmarkEvents(ctx, t, s, true)
		}),
		"ListContinuation": cached(func(ctx context.Context, t *testing.T, s kstorage.Interface) {
			storagetesting.RunTestListContinuation(ctx, t, s, func(*testing.T, uint64, uint64) {})
		}),
		"ClusterScopedWatch": func(t *testing.T) {
			_, s := newCached(t)
			storagetesting.RunTestClusterScopedWatch(context.Background(), t, s)
		},
		"GetListNonRecursive": func(t *testing.T) {
			r, s := newCached(t)
			storagetesting.RunTestGetListNonRecursive(context.Background(), t, r.increaseRV, s)
		},
		"List": func(t *testing.T) {
			r, s := newCached(t)
			storagetesting.RunTestList(context.Background(), t, s, r.compact, true, r.lists)
		},
		"WatchFromZero": func(t *testing.T) {
			r, s := newCached(t)
			storagetesting.RunTestWatchFromZero(context.Background(), t, s, r.compact)
		},
		"ConsistentList": func(t *testing.T) {
			featuregatetesting.SetFeatureGateDuringTest(t, utilfeature.DefaultFeatureGate, features.ListFromCacheSnapshot, true)
			r, s := newCached(t)
			storagetesting.RunTestConsistentList(context.Background(), t, s, r.increaseRV, false, true, true) // no cache that lags
		},
	} {
		t.Run(name, f)
	}
}
