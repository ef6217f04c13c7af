package volumes

import (
	"context"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Refreshable reports whether the pod has a configMap, secret, downwardAPI or projected volume.
//
// Deprecated: Use [Manager.Refreshable], which also considers the other kinds of volumes that Refresh updates.
func Refreshable(pod *v1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v v1.Volume) bool { return mirrors(&v) })
}

// Teardown unmounts and removes all files of a pod. No process of the pod may be left. It is idempotent.
//
// Deprecated: Use [Manager.Release], which can be cancelled.
func (m *Manager) Teardown(uid types.UID) error { return m.Release(context.Background(), uid) }

// GoByNotes is the former name of ReuseSavedBindings.
//
// Deprecated: Use [Manager.ReuseSavedBindings].
func (m *Manager) GoByNotes(pod *v1.Pod) error { return m.ReuseSavedBindings(pod) }
