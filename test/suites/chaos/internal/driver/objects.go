package driver

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

// The API paths below which the objects of Namespace are. The actions use client-go where they can, because starting
// kubectl takes seconds on a loaded machine.
const (
	CorePath = "/api/v1/namespaces/" + Namespace
	AppsPath = "/apis/apps/v1/namespaces/" + Namespace
)

var clusterScoped = map[string]bool{"Namespace": true, "AddressPool": true, "PriorityClass": true, "Machine": true, "ValidatingWebhookConfiguration": true}

// Apply applies YAML documents on the server, by default in Namespace.
func (d *Driver) Apply(ctx context.Context, manifests string) error {
	for document := range strings.SplitSeq(manifests, "---\n") {
		var object metav1.PartialObjectMetadata
		if err := yaml.Unmarshal([]byte(document), &object); err != nil {
			return fmt.Errorf("parse a manifest: %w", err)
		}
		resource, _ := meta.UnsafeGuessKindToResource(object.GroupVersionKind())
		prefix := path.Join("/apis", object.APIVersion)
		if resource.Group == "" {
			prefix = "/api/v1"
		}
		if !clusterScoped[object.Kind] {
			prefix = path.Join(prefix, "namespaces", cmp.Or(object.Namespace, Namespace))
		}
		err := d.API.CoreV1().RESTClient().Patch(types.ApplyPatchType).AbsPath(prefix, resource.Resource, object.Name).
			Param("fieldManager", "chaos").Param("force", "true").Body([]byte(document)).Do(ctx).Error()
		if err != nil {
			return fmt.Errorf("apply %s %s: %w", object.Kind, object.Name, err)
		}
	}
	return nil
}

// RetryApply applies manifests until that succeeds.
func (d *Driver) RetryApply(ctx context.Context, manifests string) error {
	return Retry(ctx, func(ctx context.Context) error { return d.Apply(ctx, manifests) })
}

// RetryPatch sends a JSON merge patch to an API path until that succeeds.
func (d *Driver) RetryPatch(ctx context.Context, path, patch string) error {
	return Retry(ctx, func(ctx context.Context) error {
		return d.API.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(path).Body([]byte(patch)).Do(ctx).Error()
	})
}

// RetryDelete deletes the object at an API path, if it exists. It does not wait for the object to go.
func (d *Driver) RetryDelete(ctx context.Context, path string) error {
	return Retry(ctx, func(ctx context.Context) error {
		if err := d.API.CoreV1().RESTClient().Delete().AbsPath(path).Do(ctx).Error(); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
}

// Uncordon makes a host's node schedulable, if the API has it.
func (d *Driver) Uncordon(ctx context.Context, host int) error {
	return Retry(ctx, func(ctx context.Context) error {
		_, err := d.API.CoreV1().Nodes().Patch(ctx, d.Host(host), types.MergePatchType, []byte(`{"spec": {"unschedulable": null}}`), metav1.PatchOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
}
