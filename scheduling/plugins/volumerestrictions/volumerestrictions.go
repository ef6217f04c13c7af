// Package volumerestrictions keeps two pods from using one claim that only one
// pod may use, and from mounting one disk on one node unless both only read it.
package volumerestrictions

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

const name = "VolumeRestrictions"

// Plugin is the filter.
type Plugin struct{}

// Name of the filter.
func (Plugin) Name() string { return name }

// Wakes: the pod that uses the claim may go.
func (Plugin) Wakes() plugin.Event {
	return plugin.NodeAdded | plugin.PodRemoved | plugin.StorageChanged
}

// Helps: the pod that went used one of the claims or disks.
func (Plugin) Helps(p *cluster.Pod, c plugin.Change) bool {
	return c.Pod == nil || share(cluster.Disks(p.Pod), c.Pod) || slices.ContainsFunc(c.Pod.Claims, func(x string) bool { return slices.Contains(p.Claims, x) })
}

var refused = plugin.Refuse(name, "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod")

var diskTaken = plugin.Refuse(name, "node(s) had no available disk")

// share says whether the pod mounts one of the disks, and not both only read it.
func share(disks []*corev1.Volume, p *cluster.Pod) bool {
	return len(disks) > 0 && slices.ContainsFunc(p.Disks(), func(a *corev1.Volume) bool {
		return slices.ContainsFunc(disks, func(b *corev1.Volume) bool { return conflict(a, b) })
	})
}

func conflict(a, b *corev1.Volume) bool {
	switch {
	case a.ISCSI != nil && b.ISCSI != nil:
		return a.ISCSI.IQN == b.ISCSI.IQN && !(a.ISCSI.ReadOnly && b.ISCSI.ReadOnly)
	case a.RBD != nil && b.RBD != nil:
		x, y := a.RBD, b.RBD
		return x.RBDPool == y.RBDPool && x.RBDImage == y.RBDImage && !(x.ReadOnly && y.ReadOnly) &&
			slices.ContainsFunc(x.CephMonitors, func(m string) bool { return slices.Contains(y.CephMonitors, m) })
	case a.GCEPersistentDisk != nil && b.GCEPersistentDisk != nil:
		x, y := a.GCEPersistentDisk, b.GCEPersistentDisk
		return x.PDName == y.PDName && !(x.ReadOnly && y.ReadOnly)
	case a.AWSElasticBlockStore != nil && b.AWSElasticBlockStore != nil:
		return a.AWSElasticBlockStore.VolumeID == b.AWSElasticBlockStore.VolumeID
	}
	return false
}

// Prepare concerns pods with claims of access mode ReadWriteOncePod, or disks.
func (Plugin) Prepare(p *cluster.Pod, v plugin.View) (*plugin.Check, *plugin.Reason) {
	var alone []string
	for _, key := range p.Claims {
		_, claim, _ := strings.Cut(key, "/")
		c := v.Claim(p.Namespace, claim)
		if c == nil {
			return nil, plugin.RefuseFinal(name, fmt.Sprintf("persistentvolumeclaim %q not found", claim))
		}
		if slices.Contains(c.Spec.AccessModes, corev1.ReadWriteOncePod) {
			alone = append(alone, claim)
		}
	}
	disks := cluster.Disks(p.Pod)
	if len(alone) == 0 && len(disks) == 0 {
		return nil, nil
	}
	return &plugin.Check{Fits: func(n *cluster.Node) *plugin.Reason {
		for _, c := range alone {
			if v.UsersOf(p.Namespace, c) > 0 {
				return refused
			}
		}
		if len(disks) > 0 {
			for _, q := range n.Pods {
				if share(disks, q) {
					return diskTaken
				}
			}
		}
		return nil
	}}, nil
}
