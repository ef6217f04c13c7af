// Package addresspool sets the AddressPool "default" for `controld init --load-balancer-addresses` and for the key
// loadBalancerAddresses. The pool is an ordinary API object, so every leader uses it and snapshots contain it.
package addresspool

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	name = "default"
	// createTimeout is how long EnsureDefault waits for the leader of a new cluster to install the AddressPool CRD.
	createTimeout = 2 * time.Minute
)

var resource = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "addresspools"}

// EnsureDefault creates the AddressPool "default" unless it exists. It fails if the pool exists with other addresses.
func EnsureDefault(ctx context.Context, client dynamic.Interface, addresses []string) (created bool, err error) {
	return createOrElse(ctx, client, addresses, func(existing *unstructured.Unstructured) error { return checkAddresses(existing, addresses) })
}

// createOrElse creates the pool "default", or calls ifExists with it.
func createOrElse(ctx context.Context, client dynamic.Interface, addresses []string, ifExists func(*unstructured.Unstructured) error) (created bool, err error) {
	desired := &unstructured.Unstructured{}
	desired.SetGroupVersionKind(resource.GroupVersion().WithKind("AddressPool"))
	desired.SetName(name)
	if err := unstructured.SetNestedStringSlice(desired.Object, addresses, "spec", "addresses"); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, createTimeout)
	defer cancel()
	for {
		existing, err := client.Resource(resource).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			return false, ifExists(existing)
		}
		if apierrors.IsNotFound(err) {
			_, err = client.Resource(resource).Create(ctx, desired, metav1.CreateOptions{})
		}
		if err == nil || apierrors.IsInvalid(err) {
			return err == nil, err
		}
		if !delay.Sleep(ctx, 250*time.Millisecond) {
			return false, fmt.Errorf("create the AddressPool %s: %w: see `controld status`, then run this again", name, err)
		}
	}
}

// SetDefault gives the AddressPool "default" the addresses, and creates it if necessary. With onlyIfMissing, it leaves an
// existing pool alone. It does nothing without addresses, because a missing line never deletes a pool.
func SetDefault(ctx context.Context, api feature.API, addresses []string, onlyIfMissing bool) error {
	if len(addresses) == 0 {
		return nil
	}
	client, err := connect(ctx, api)
	if err != nil {
		return err
	}
	_, err = createOrElse(ctx, client, addresses, func(existing *unstructured.Unstructured) error {
		if onlyIfMissing || checkAddresses(existing, addresses) == nil {
			return nil
		}
		patch, err := json.Marshal(map[string]any{
			"metadata": map[string]any{"annotations": map[string]any{pool.FromConfigurationKey: nil}},
			"spec":     map[string]any{"addresses": addresses},
		})
		if err != nil {
			return err
		}
		_, err = client.Resource(resource).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	})
	return err
}

func connect(ctx context.Context, api feature.API) (dynamic.Interface, error) {
	if err := api.AwaitReady(ctx); err != nil {
		return nil, err
	}
	client, err := api.Dynamic()
	if err != nil {
		return nil, fmt.Errorf("make client: %w", err)
	}
	return client, nil
}

func checkAddresses(existing *unstructured.Unstructured, want []string) error {
	have, _, err := unstructured.NestedStringSlice(existing.Object, "spec", "addresses")
	if err != nil || slices.Equal(normalize(have), normalize(want)) {
		return err
	}
	return fmt.Errorf("the AddressPool %[1]s already has the addresses %[2]s, not %[3]s: correct --load-balancer-addresses, or run `kubectl edit addresspool %[1]s`",
		name, strings.Join(have, ","), strings.Join(want, ","))
}

// normalize removes differences of order and notation.
func normalize(addresses []string) []string {
	var ranges []string
	for _, text := range addresses {
		if parsed, err := pool.ParseRange(text); err == nil {
			text = parsed.String()
		}
		ranges = append(ranges, text)
	}
	slices.Sort(ranges)
	return ranges
}

// Feature serves the route with which `controld init` creates the default pool.
func Feature(api feature.API) feature.Feature {
	ensure := func(ctx context.Context, addresses []string) (bool, error) {
		client, err := connect(ctx, api)
		if err != nil {
			return false, err
		}
		return EnsureDefault(ctx, client, addresses)
	}
	return feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(networksapi.DefaultAddressPoolRoute, ensure)}}
}
