package sitesections

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const fieldManager = "controld-config"

var addressPools = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "addresspools"}

// poolServer reads and writes AddressPools.
type poolServer struct {
	api interface {
		Dynamic() (dynamic.Interface, error)
	}
}

type poolObject struct {
	Spec   sections.AddressPool `json:"spec"`
	Status struct {
		Assigned int64    `json:"assigned"`
		Outside  []string `json:"outside"`
	} `json:"status"`
}

func (s poolServer) list(ctx context.Context) (map[string]sections.PoolState, error) {
	client, err := s.api.Dynamic()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var found *unstructured.UnstructuredList
	delay.Until(ctx, 100*time.Millisecond, func() bool {
		found, err = client.Resource(addressPools).List(ctx, metav1.ListOptions{})
		return !apierrors.IsNotFound(err) // The leader of a new cluster installs the CRD.
	})
	if err != nil {
		return nil, fmt.Errorf("%w: see `controld status`", err)
	}
	all := map[string]sections.PoolState{}
	for _, item := range found.Items {
		var p poolObject
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(item.Object, &p); err != nil {
			return nil, fmt.Errorf("read the AddressPool %s: %w", item.GetName(), err)
		}
		all[item.GetName()] = sections.PoolState{Spec: p.Spec, InUse: p.Status.Assigned > 0 || len(p.Status.Outside) > 0}
	}
	return all, nil
}

func (s poolServer) set(ctx context.Context, change sections.PoolChange) error {
	client, err := s.api.Dynamic()
	if err != nil {
		return err
	}
	var dryRun []string
	if hostapi.IsDryRun(ctx) {
		dryRun = []string{metav1.DryRunAll}
	}
	encoded, err := json.Marshal(change.Spec)
	if err != nil {
		return err
	}
	var spec map[string]any
	if err := json.Unmarshal(encoded, &spec); err != nil { // Unlike the converter, this yields int64 for the unsigned field.
		return err
	}
	return retry.RetryOnConflict(retry.DefaultBackoff, func() error { return writePool(ctx, client.Resource(addressPools), change.Name, spec, dryRun) })
}

// writePool keeps the labels and annotations of an existing pool.
func writePool(ctx context.Context, client dynamic.ResourceInterface, name string, spec map[string]any, dryRun []string) error {
	object, err := client.Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		object = &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
		object.SetGroupVersionKind(addressPools.GroupVersion().WithKind("AddressPool"))
		object.SetName(name)
		_, err = client.Create(ctx, object, metav1.CreateOptions{DryRun: dryRun, FieldManager: fieldManager})
		return err
	}
	if err != nil {
		return err
	}
	object.Object["spec"] = spec
	unstructured.RemoveNestedField(object.Object, "metadata", "annotations", pool.FromConfigurationKey)
	_, err = client.Update(ctx, object, metav1.UpdateOptions{DryRun: dryRun, FieldManager: fieldManager})
	return err
}
