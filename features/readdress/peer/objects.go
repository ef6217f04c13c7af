package peer

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

const listPageSize = 200

var (
	addressPools = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "addresspools"}
	services     = schema.GroupVersionResource{Version: "v1", Resource: "services"}
)

// objectEdits are in the order that keeps the LoadBalancer controller from releasing a new address: the pool has it, and
// the Service no longer requests the old one, before it is assigned.
var objectEdits = []struct {
	resource     schema.GroupVersionResource
	subresources []string
	edit         func(object *unstructured.Unstructured, translate func(string) string)
}{
	{addressPools, nil, editPool},
	{services, nil, editRequestedAddresses},
	{services, []string{"status"}, editAssignedAddresses},
}

func editPool(object *unstructured.Unstructured, translate func(string) string) {
	editStrings(object.Object, translate, "spec", "addresses")
	unstructured.RemoveNestedField(object.Object, "metadata", "annotations", pool.FromConfigurationKey)
}

func editRequestedAddresses(service *unstructured.Unstructured, translate func(string) string) {
	editStrings(service.Object, translate, "spec", "loadBalancerIP")
	editStrings(service.Object, func(list string) string { return addressmap.EachInList(list, translate) }, "metadata", "annotations", pool.AddressesKey)
}

// editAssignedAddresses changes the status together with its annotation, as the LoadBalancer controller does. It leaves
// the addresses of other load balancer implementations alone.
func editAssignedAddresses(service *unstructured.Unstructured, translate func(string) string) {
	allocations := pool.ParseAllocations(service.GetAnnotations()[pool.GivenKey])
	if len(allocations) == 0 {
		return
	}
	for i := range allocations {
		if address, err := netip.ParseAddr(translate(allocations[i].Addr.String())); err == nil {
			allocations[i].Addr = address
		}
	}
	editStrings(service.Object, func(string) string { return pool.FormatAllocations(allocations) }, "metadata", "annotations", pool.GivenKey)
	editStrings(service.Object, translate, "status", "loadBalancer", "ingress", "ip")
}

// editStrings edits the strings at a path of a decoded JSON value in place. It descends into every item of a list.
func editStrings(value any, edit func(string) string, path ...string) any {
	switch v := value.(type) {
	case string:
		if len(path) == 0 {
			return edit(v)
		}
	case []any:
		for i := range v {
			v[i] = editStrings(v[i], edit, path...)
		}
	case map[string]any:
		if len(path) > 0 && v[path[0]] != nil {
			v[path[0]] = editStrings(v[path[0]], edit, path[1:]...)
		}
	}
	return value
}

// poolTranslator applies a mapping to the AddressPools, and then to those addresses of Services that these pools can
// assign. Any other Service would lose its address, or belongs to another load balancer implementation.
type poolTranslator struct {
	mapping addressmap.Mapping
	ranges  []pool.Range // of the pools that were translated so far
}

func (t *poolTranslator) translate(resource schema.GroupVersionResource, from string) string {
	to := t.mapping.Translate(from)
	target, err := pool.ParseRange(to)
	switch {
	case err != nil:
	case resource == addressPools:
		t.ranges = append(t.ranges, target)
	case !slices.ContainsFunc(t.ranges, func(r pool.Range) bool { return r.Contains(target.First) }):
		return from
	}
	return to
}

// updateObjects translates the addresses of AddressPools and LoadBalancer Services, and returns the changes. It continues
// after a failed update, and returns the first error.
func updateObjects(ctx context.Context, client dynamic.Interface, mapping addressmap.Mapping, dryRun bool) (changes []readdressapi.AddressChange, firstErr error) {
	translator := poolTranslator{mapping: mapping}
	for _, step := range objectEdits {
		err := eachObject(ctx, client, step.resource, func(object *unstructured.Unstructured) {
			name, edited := cache.MetaObjectToName(object).String(), false
			step.edit(object, func(from string) string {
				to := translator.translate(step.resource, from)
				change := readdressapi.AddressChange{Kind: object.GetKind(), Name: name, From: strings.TrimSpace(from), To: to}
				if edited = edited || to != from; to != from && !slices.Contains(changes, change) {
					changes = append(changes, change)
				}
				return to
			})
			if !edited || dryRun {
				return
			}
			_, err := client.Resource(step.resource).Namespace(object.GetNamespace()).Update(ctx, object, metav1.UpdateOptions{FieldManager: "controld-readdress"}, step.subresources...)
			if err != nil && !apierrors.IsNotFound(err) {
				firstErr = cmp.Or(firstErr, fmt.Errorf("update %s %s: %w", object.GetKind(), name, err))
			}
		})
		if firstErr = cmp.Or(firstErr, err); firstErr != nil && step.resource == addressPools {
			break // A Service would lose its address if it requested one that no pool has.
		}
	}
	return changes, firstErr
}

// keptAddresses returns the assigned load balancer addresses that are not among the changes. From and To are equal.
func keptAddresses(ctx context.Context, client dynamic.Interface, changes []readdressapi.AddressChange) (kept []readdressapi.AddressChange, err error) {
	moving := map[string]bool{}
	for _, c := range changes {
		moving[c.From] = true
	}
	err = eachObject(ctx, client, services, func(service *unstructured.Unstructured) {
		for _, allocation := range pool.ParseAllocations(service.GetAnnotations()[pool.GivenKey]) {
			if address := allocation.Addr.String(); !moving[address] {
				kept = append(kept, readdressapi.AddressChange{Kind: service.GetKind(), Name: cache.MetaObjectToName(service).String(), From: address, To: address})
			}
		}
	})
	return kept, err
}

// eachObject lists a resource in pages. A resource that is not installed has no objects.
func eachObject(ctx context.Context, client dynamic.Interface, resource schema.GroupVersionResource, visit func(*unstructured.Unstructured)) error {
	options := metav1.ListOptions{Limit: listPageSize}
	for {
		page, err := client.Resource(resource).List(ctx, options)
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("list %s: %w", resource.Resource, err)
		}
		for i := range page.Items {
			visit(&page.Items[i])
		}
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return nil
		}
	}
}
