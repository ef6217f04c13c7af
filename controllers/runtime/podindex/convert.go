package podindex

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Whole decodes the rows.
func Whole(rows []*podtable.Row) []*corev1.Pod { return podtable.ToPods(rows, (*podtable.Row).Pod) }

// Partial returns pods that have only the fields of the rows.
func Partial(rows []*podtable.Row) []*corev1.Pod {
	return podtable.ToPods(rows, (*podtable.Row).Partial)
}
