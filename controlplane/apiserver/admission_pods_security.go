package apiserver

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/listers"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// maxCheckedPods is how many existing pods PodSecurity checks when the level of a namespace changes.
const maxCheckedPods = 3000

type podSecurityLister struct {
	corelisters.PodLister
	rows podtable.Lister
}

func (l podSecurityLister) Pods(namespace string) corelisters.PodNamespaceLister {
	return podSecurityNamespaceLister{l.PodLister.Pods(namespace), l.rows.Pods(namespace)}
}

type podSecurityNamespaceLister struct {
	corelisters.PodNamespaceLister
	rows listers.ResourceIndexer[*podtable.Row]
}

// List decodes only the pods that PodSecurity can check. The plugin merely counts the others, so the last decoded pod is
// repeated in their place. The limit applies to each RuntimeClass, because the plugin first drops the exempt classes.
func (l podSecurityNamespaceLister) List(selector labels.Selector) ([]*corev1.Pod, error) {
	rows, err := l.rows.List(selector)
	if err != nil {
		return nil, err
	}
	decoded, last := map[string]int{}, map[string]*corev1.Pod{}
	return podtable.ToPods(inCheckOrder(rows), func(row *podtable.Row) *corev1.Pod {
		class := ptr.Deref(row.Template.Spec.RuntimeClassName, "")
		if decoded[class] < maxCheckedPods {
			decoded[class]++
			last[class] = row.Pod()
		}
		return last[class]
	}), nil
}

// inCheckOrder moves all but one pod of each controller to the end, as the plugin does.
func inCheckOrder(rows []*podtable.Row) []*podtable.Row {
	var first, rest []*podtable.Row
	seen := map[types.UID]bool{}
	for _, row := range rows {
		group := row.UID
		if owner := metav1.GetControllerOfNoCopy(row); owner != nil {
			group = owner.UID
		}
		if seen[group] {
			rest = append(rest, row)
		} else {
			first, seen[group] = append(first, row), true
		}
	}
	return append(first, rest...)
}
