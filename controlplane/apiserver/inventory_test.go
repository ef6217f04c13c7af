package apiserver_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// installOpenCRD creates the namespaced CRD crates.GROUP, and returns when discovery shows it.
func installOpenCRD(t *testing.T, c *cluster, group string) schema.GroupVersionResource {
	crd := parsed[apiextensionsv1.CustomResourceDefinition](t, strings.ReplaceAll(`
metadata: {name: crates.GROUP}
spec:
  group: GROUP
  scope: Namespaced
  names: {plural: crates, kind: Crate}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, description: Holds bottles.}}}]`, "GROUP", group))
	client := apiextensions.NewForConfigOrDie(c.as(t, "admin", "system:masters"))
	_, err := client.ApiextensionsV1().CustomResourceDefinitions().Create(testContext(t), crd, metav1.CreateOptions{})
	requireNoError(t, err)
	poll.UntilNoError(t, within, "discovery shows the CRD", func() error {
		_, err := client.Discovery().ServerResourcesForGroupVersion(group + "/v1")
		return err
	})
	return schema.GroupVersionResource{Group: group, Version: "v1", Resource: "crates"}
}

// A resource that is not covered would bring back the delay for every namespace.
func TestInventory_CoversEveryBuiltInResource(t *testing.T) {
	c := start(t)
	_, lists, _ := c.admin(t).Discovery().ServerGroupsAndResources() // Other tests leave unavailable API groups behind.
	covered := 0
	for _, list := range lists {
		version, err := schema.ParseGroupVersion(list.GroupVersion)
		requireNoError(t, err)
		for _, r := range list.APIResources {
			if !slices.Contains(r.Verbs, "delete") || !slices.Contains(r.Verbs, "list") || strings.Contains(version.Group, "example") {
				continue
			}
			if covered++; !c.server.Inventory().Covers(version.WithResource(r.Name)) {
				t.Errorf("%s %s is not covered, want it covered", version, r.Name)
			}
		}
	}
	if covered < 50 {
		t.Errorf("got %d resources, want at least 50", covered)
	}
}

func TestInventory_FollowsTheObjectsOfACustomResource(t *testing.T) {
	c, ctx := start(t), testContext(t)
	cs, inventory, crates := c.admin(t), c.server.Inventory(), installOpenCRD(t, c, "inventory.example.com")
	for _, name := range []string{"inventory", "inventory-2"} {
		_, err := cs.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{Name: name}, metav1.CreateOptions{})
		requireNoError(t, err)
	}
	checkUsed := func(namespace string, want ...schema.GroupResource) {
		t.Helper()
		if got, err := inventory.UsedIn(ctx, namespace); err != nil || !got.Equal(sets.New(want...)) {
			t.Errorf("namespace %s: got %v and the error %v, want %v", namespace, got, err, want)
		}
	}
	if !inventory.IsUnused(crates) || inventory.IsUnused(crates.GroupVersion().WithResource("unknown")) {
		t.Error("want the new resource unused, and no claim about an unknown one")
	}
	used := make(chan struct{})
	go func() {
		defer close(used)
		inventory.AwaitUse(ctx, crates)
	}()
	requireNoError(t, cs.RESTClient().Patch(types.ApplyYAMLPatchType).AbsPath("/apis/inventory.example.com/v1/namespaces/inventory-2/crates/one").
		Param("fieldManager", "test").Body([]byte(`{"apiVersion":"inventory.example.com/v1","kind":"Crate","metadata":{"name":"one"}}`)).Do(ctx).Error())
	_, err := cs.CoreV1().Endpoints("inventory-2").Create(ctx, &corev1.Endpoints{Name: "one"}, metav1.CreateOptions{}) //nolint:staticcheck // Its keys lie below those of Services.
	requireNoError(t, err)
	if <-used; ctx.Err() != nil || inventory.IsUnused(crates) {
		t.Error("the resource is still unused, want its object noticed")
	}
	checkUsed("inventory")
	checkUsed("inventory-2", crates.GroupResource(), corev1.Resource("endpoints"))
}

func TestInventory_DoesNotCoverAnAggregatedAPI(t *testing.T) {
	c, ctx := start(t), testContext(t)
	api, inventory, crates := c.admin(t).RESTClient(), c.server.Inventory(), installOpenCRD(t, c, "shadowed.example.com")
	const path = "/apis/apiregistration.k8s.io/v1/apiservices/v1.shadowed.example.com"
	// The Service does not exist, so nothing is dialed.
	requireNoError(t, api.Patch(types.MergePatchType).AbsPath(path).
		Body([]byte(`{"metadata":{"labels":null},"spec":{"service":{"namespace":"default","name":"absent"}}}`)).Do(ctx).Error())
	poll.Until(t, within, "the resource is not covered", func() bool { return !inventory.Covers(crates) && !inventory.IsUnused(crates) })
	requireNoError(t, api.Delete().AbsPath(path).Do(ctx).Error())
}

// A webhook holds a create that has passed NamespaceLifecycle, and deletes the namespace meanwhile.
func TestCreate_InFlightDuringNamespaceDeletionGetsUpstreamError(t *testing.T) {
	for namespace, finalize := range map[string]bool{"fence-terminating": false, "fence-gone": true} {
		t.Run(namespace, func(t *testing.T) {
			cs, ctx := start(t).admin(t), testContext(t)
			namespaces := cs.CoreV1().Namespaces()
			deleteNamespace := func() error {
				if err := namespaces.Delete(ctx, namespace, metav1.DeleteOptions{}); err != nil || !finalize {
					return err
				}
				ns, err := namespaces.Get(ctx, namespace, metav1.GetOptions{})
				if err != nil {
					return err
				}
				ns.Spec.Finalizers = nil
				_, err = namespaces.Finalize(ctx, ns, metav1.UpdateOptions{})
				return err
			}
			var calls atomic.Int32
			hook := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				var review admissionv1.AdmissionReview
				if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
					t.Error(err)
					return
				}
				if calls.Add(1); !*review.Request.DryRun {
					if err := deleteNamespace(); err != nil {
						t.Error(err)
					}
				}
				review.Request, review.Response = nil, &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
				w.Header().Set("Content-Type", runtime.ContentTypeJSON)
				if err := json.NewEncoder(w).Encode(review); err != nil {
					t.Error(err)
				}
			}))
			defer hook.Close()
			configuration := parsed[registrationv1.ValidatingWebhookConfiguration](t, fmt.Sprintf(`
metadata: {name: %[1]s}
webhooks:
- name: %[1]s.example.com
  admissionReviewVersions: [v1]
  sideEffects: NoneOnDryRun
  timeoutSeconds: 30
  objectSelector: {matchLabels: {held-in: %[1]s}}
  rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [configmaps]}]`, namespace))
			configuration.Webhooks[0].ClientConfig = registrationv1.WebhookClientConfig{URL: &hook.URL, CABundle: certificateOf(hook)}
			webhooks := cs.AdmissionregistrationV1().ValidatingWebhookConfigurations()
			_, err := webhooks.Create(ctx, configuration, metav1.CreateOptions{})
			requireNoError(t, err)
			defer func() { requireNoError(t, webhooks.Delete(ctx, namespace, metav1.DeleteOptions{})) }()
			_, err = namespaces.Create(ctx, &corev1.Namespace{Name: namespace}, metav1.CreateOptions{})
			requireNoError(t, err)
			create := func(dryRun ...string) error {
				object := &corev1.ConfigMap{Name: "late", Labels: map[string]string{"held-in": namespace}}
				_, err := cs.CoreV1().ConfigMaps(namespace).Create(ctx, object, metav1.CreateOptions{DryRun: dryRun})
				return err
			}
			poll.Until(t, within, "the webhook is called", func() bool { return create(metav1.DryRunAll) == nil && calls.Load() > 0 })

			got := create()
			// A dry run does not write, so its error is that of admission.
			poll.UntilNoError(t, within, "admission gives the same error", func() error {
				if want := create(metav1.DryRunAll); want == nil || !reflect.DeepEqual(got, want) {
					return fmt.Errorf("got %#v, want %#v", got, want)
				}
				return nil
			})
			if _, err := cs.CoreV1().ConfigMaps(namespace).Get(ctx, "late", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				t.Errorf("got the error %v for the ConfigMap, want NotFound", err)
			}
		})
	}
}
