package peer

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	rbacclient "k8s.io/client-go/kubernetes/typed/rbac/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	customResourcesRole = auditapi.CustomResourcesRole
	// hideLabel keeps the objects of a CRD from the auditor, with any value.
	hideLabel = "tripod.dev/hide-from-auditor"
	// repairInterval is how long a deleted or edited role stays so.
	repairInterval = time.Minute
)

var definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}

// roleWriter keeps customResourcesRole equal to the cluster's CRDs.
type roleWriter struct {
	api feature.API
	log *slog.Logger
	// metadata is set before the API is published.
	metadata metadata.Interface
}

func (w *roleWriter) run(ctx context.Context) error {
	if err := w.api.AwaitReady(ctx); err != nil {
		return err
	}
	client, err := w.api.Client()
	if err != nil {
		return err
	}
	informer := metadatainformer.NewFilteredMetadataInformer(w.metadata, definitions, "", repairInterval, nil, nil).Informer()
	if err := informer.SetTransform(keepNameAndLabels); err != nil {
		return err
	}
	changed := make(chan struct{}, 1)
	notify := func(any) {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: notify, DeleteFunc: notify, UpdateFunc: func(_, o any) { notify(o) }}); err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { informer.RunWithContext(ctx) })
	if !cache.WaitForCacheSync(ctx.Done(), informer.HasSynced) {
		return nil
	}
	delay.Follow(ctx, changed, 10*time.Second, func() error {
		return writeRole(ctx, client.RbacV1().ClusterRoles(), rulesFor(visibleDefinitions(informer.GetStore())))
	}, func(err error, failures int) {
		if failures == 2 {
			w.log.Warn("cannot update the custom resources in the auditor's role; retrying", "role", customResourcesRole, "err", err)
		}
	})
	return nil
}

// keepNameAndLabels drops the annotations, in which kubectl repeats the whole schema.
func keepNameAndLabels(object any) (any, error) {
	if o, ok := object.(*metav1.PartialObjectMetadata); ok {
		o.Annotations, o.ManagedFields = nil, nil
	}
	return object, nil
}

func visibleDefinitions(store cache.Store) (names []string) {
	for _, object := range store.List() {
		if o, ok := object.(*metav1.PartialObjectMetadata); ok && !metav1.HasLabel(o.ObjectMeta, hideLabel) {
			names = append(names, o.Name)
		}
	}
	return names
}

// rulesFor takes names of CRDs, which have the form PLURAL.GROUP. It uses no wildcard, because an aggregated API in the
// same group could offer a console.
func rulesFor(names []string) (rules []rbacv1.PolicyRule) {
	byGroup := map[string][]string{}
	for _, name := range slices.Sorted(slices.Values(names)) {
		plural, group, _ := strings.Cut(name, ".")
		byGroup[group] = append(byGroup[group], plural, plural+"/status", plural+"/scale")
	}
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		rules = append(rules, rbacv1.PolicyRule{Verbs: []string{"get", "list", "watch"}, APIGroups: []string{group}, Resources: byGroup[group]})
	}
	return rules
}

func writeRole(ctx context.Context, roles rbacclient.ClusterRoleInterface, rules []rbacv1.PolicyRule) error {
	want := &rbacv1.ClusterRole{
		Name: customResourcesRole, Rules: rules,
		Labels: map[string]string{"app.kubernetes.io/managed-by": "tripod", auditpolicy.AuditorLabel: "true"},
	}
	role, err := roles.Get(ctx, want.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = roles.Create(ctx, want, metav1.CreateOptions{})
		return err
	}
	if err != nil || equality.Semantic.DeepEqual(role.Rules, rules) {
		return err
	}
	role.Rules = rules
	_, err = roles.Update(ctx, role, metav1.UpdateOptions{})
	return err
}
