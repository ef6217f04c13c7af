package node

import (
	"maps"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// deviceResourcesAnnotation lists the extended resources that device plugins provide. A host that is reinstalled under
// its old Node uses it to distinguish them from manually patched resources, so that no pod starts without its devices.
const deviceResourcesAnnotation = "tripod.dev/device-resources"

// setDeviceResources overwrites the Node's capacity and allocatable for device plugin resources.
func (m *Manager) setDeviceResources(n *v1.Node) {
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
	if delete(n.Annotations, deviceResourcesAnnotation); len(names) > 0 {
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, deviceResourcesAnnotation, strings.Join(names, ","))
	}
}

// OnNodeAdded handles the first watch event for the Node.
func (m *Manager) OnNodeAdded(n *v1.Node) {
	m.restoreDeviceResources(n)
	m.Told(n)
}

// restoreDeviceResources passes the resources that a previous noded advertised to Config.Offered.
func (m *Manager) restoreDeviceResources(n *v1.Node) {
	if list := n.Annotations[deviceResourcesAnnotation]; list != "" && m.cfg.Offered != nil {
		var names []v1.ResourceName
		for name := range strings.SplitSeq(list, ",") {
			names = append(names, v1.ResourceName(name))
		}
		m.cfg.Offered(names)
	}
}

// statusPatchFields returns the fields of a Node that a status patch writes. One annotation is always included, so that
// the patch cannot remove the whole annotation map.
func statusPatchFields(n *v1.Node) *v1.Node {
	out := &v1.Node{Status: n.Status, ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{controllerManagedAttachAnnotation: "true"}}}
	if list, ok := n.Annotations[deviceResourcesAnnotation]; ok {
		out.Annotations[deviceResourcesAnnotation] = list
	}
	return out
}
