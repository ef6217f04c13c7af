package runtimetest

import (
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	clienttesting "k8s.io/client-go/testing"
)

// patchTracker applies patches as an API server does. A patch assigns a new resource version, and is rejected if its
// resource version or UID differs from the stored one.
type patchTracker struct{ clienttesting.ObjectTracker }

func (p patchTracker) Patch(gvr schema.GroupVersionResource, o apiruntime.Object, ns string, opts ...metav1.PatchOptions) error {
	m, err := meta.Accessor(o)
	if err != nil {
		return err
	}
	stored, err := p.Get(gvr, ns, m.GetName())
	if err != nil {
		return err
	}
	s, err := meta.Accessor(stored)
	if err != nil {
		return err
	}
	if m.GetUID() != s.GetUID() {
		return apierrors.NewInvalid(o.GetObjectKind().GroupVersionKind().GroupKind(), m.GetName(), nil)
	}
	if m.GetResourceVersion() != s.GetResourceVersion() {
		return apierrors.NewConflict(gvr.GroupResource(), m.GetName(), errors.New("the object has been modified"))
	}
	m.SetResourceVersion(version())
	return p.ObjectTracker.Patch(gvr, o, ns, opts...)
}

// patchReactor is a reactor; server-side apply is left to the fake client.
func (c *Cluster) patchReactor(a clienttesting.Action) (bool, apiruntime.Object, error) {
	c.writes.Add(1)
	if a.(clienttesting.PatchAction).GetPatchType() == types.ApplyPatchType {
		return false, nil, nil
	}
	return clienttesting.ObjectReaction(patchTracker{c.Tracker()})(a)
}
