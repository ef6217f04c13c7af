package node

import (
	"maps"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// offerAnnotation names the extended resources that the node has itself. A host that is installed anew under its old Node
// tells them by it from those that somebody patched in, and starts no pod without its devices.
const offerAnnotation = "tripod.dev/device-resources"

// offer puts the node's own extended resources over what the Node says of those names.
func (m *Manager) offer(n *v1.Node) {
	if m.cfg.Offer == nil {
		return
	}
	capacity, allocatable := m.cfg.Offer(n.Status.Capacity)
	maps.Copy(n.Status.Capacity, capacity)
	maps.Copy(n.Status.Allocatable, allocatable)
	var names []string
	for name := range capacity {
		names = append(names, string(name))
	}
	slices.Sort(names)
	if delete(n.Annotations, offerAnnotation); len(names) > 0 {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, offerAnnotation, strings.Join(names, ","))
	}
}

// Found takes the Node as a watch first tells it.
func (m *Manager) Found(n *v1.Node) {
	m.offered(n)
	m.Told(n)
}

// offered tells of the resources that a Node had from an earlier noded.
func (m *Manager) offered(n *v1.Node) {
	if list := n.Annotations[offerAnnotation]; list != "" && m.cfg.Offered != nil {
		var names []v1.ResourceName
		for name := range strings.SplitSeq(list, ",") {
			names = append(names, v1.ResourceName(name))
		}
		m.cfg.Offered(names)
	}
}

// ours is what of a Node is written with its status. The other annotation keeps a patch from removing all of them at once.
func ours(n *v1.Node) *v1.Node {
	out := &v1.Node{Status: n.Status, ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{attachedByController: "true"}}}
	if list, ok := n.Annotations[offerAnnotation]; ok {
		out.Annotations[offerAnnotation] = list
	}
	return out
}
