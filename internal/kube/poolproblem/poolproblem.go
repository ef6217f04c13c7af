// Package poolproblem publishes the problem of a node's storage pool on the pool's CSIStorageCapacity objects, so that
// every peer can report it without asking the nodes.
package poolproblem

import (
	"fmt"

	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Key is both a label, whose value is the name of the pool, and the annotation that describes the problem. A pool without
// a problem has neither.
const Key = "tripod.dev/pool-problem"

// Set records a pool's problem, or removes it if message is empty.
func Set(capacity *storagev1.CSIStorageCapacity, pool, message string) {
	if message == "" {
		delete(capacity.Labels, Key)
		delete(capacity.Annotations, Key)
		return
	}
	metav1.SetMetaDataLabel(&capacity.ObjectMeta, Key, pool)
	metav1.SetMetaDataAnnotation(&capacity.ObjectMeta, Key, fmt.Sprintf("%.1000s", message))
}

// Message returns the problem that Set has recorded, or "".
func Message(capacity *storagev1.CSIStorageCapacity) string { return capacity.Annotations[Key] }
