package diskprovisioner

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// explain reports what a PVC of this driver is waiting for, with the node, pool and size.
func (c *controller) explain(namespace, name string) ([]runtime.Wait, error) {
	claim, err := c.claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil {
		return nil, err
	}
	if claim.Spec.VolumeName != "" {
		return c.explainBoundClaim(claim), nil
	}
	a, err := c.readClaimState(context.Background(), claim)
	if _, ok := err.(sourceError); ok {
		return []runtime.Wait{{For: err.Error(), By: "you"}}, nil
	}
	if err != nil || !shouldProvision(claim, a.class) {
		return nil, err
	}
	if ref := claimDataSourceRef(claim); usesPopulator(claim) && a.pv == nil && a.restore == nil {
		return []runtime.Wait{{For: fmt.Sprintf("a volume populator to fill it from %s %s: install the populator for that kind if none is running", ref.Kind, ref.Name), By: "you"}}, nil
	}
	s := decideProvisionStep(a)
	if a.restore != nil && a.selectedNode != nil && s.action != actionReject {
		return []runtime.Wait{{For: strings.TrimSuffix(describeRestore(a.restore)+"; "+s.reason, "; "), By: "node " + a.selectedNode.Name}}, nil
	}
	switch s.action {
	case actionReject:
		return []runtime.Wait{{For: "a supported PVC spec: " + s.reason, By: "you"}}, nil
	case actionWait:
		return []runtime.Wait{{For: "free space: " + s.reason, By: "you"}}, nil
	case actionCreate:
		by, why := describeLocation(s.node), ""
		if warning := c.events.Warning(claim.UID); warning != "" {
			why = ": " + warning
		}
		return []runtime.Wait{{For: fmt.Sprintf("%s to provision %s in its pool %s%s", by, disks.Bytes(claim.Spec.Resources.Requests.Storage().Value()), poolNameForClass(a.class), why), By: by}}, nil
	}
	if why := c.explainNoSpace(a); why != "" {
		return []runtime.Wait{{For: "free space: " + why, By: "you"}}, nil
	}
	return nil, nil
}

// explainTimeout limits the requests that explain sends to a node.
const explainTimeout = 5 * time.Second

// explainMissingVolume asks a node whether it has a volume, and returns advice if it does not. It returns "" if the volume
// exists or the node cannot be queried.
func (c *controller) explainMissingVolume(node, handle string) string {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()
	poolName, _, err := disks.ParseHandle(handle)
	if err != nil {
		return ""
	}
	pools, err := c.nodeClient.Pools(ctx, node)
	if err != nil {
		return ""
	}
	i := slices.IndexFunc(pools, func(p disks.Pool) bool { return p.Name == poolName })
	switch {
	case i < 0:
		return fmt.Sprintf("node %s no longer has pool %s: add it back to storage.pools in its noded.yaml", node, poolName)
	case pools[i].Method == disks.None:
		return fmt.Sprintf("on node %s, %s", node, pools[i].Message)
	}
	volumes, err := c.nodeClient.Volumes(ctx, node)
	if err != nil || slices.ContainsFunc(volumes, func(v disks.VolumeInfo) bool { return v.Handle == handle }) {
		return ""
	}
	return disks.MissingVolumeMessage(handle, node, pools[i].Where)
}

// explainBoundClaim reports why the volume of a bound PVC is unavailable or cannot be expanded.
func (c *controller) explainBoundClaim(claim *corev1.PersistentVolumeClaim) []runtime.Wait {
	v, err := c.volumes.Get(claim.Spec.VolumeName)
	if err != nil || !isOwnVolume(v) {
		return nil
	}
	name := nodeNameForPV(v)
	node, err := c.nodeAt(name)
	switch {
	case apierrors.IsNotFound(err):
		return []runtime.Wait{{For: fmt.Sprintf("node %s, which is gone and has its data: rejoin the host under this name, or delete the PVC and its pod to start with an empty volume", name), By: "you"}}
	case err == nil && !kubenode.IsReady(node):
		return []runtime.Wait{{For: fmt.Sprintf("node %s, which is not ready and has its data", name), By: "node " + name}}
	case name == cephLocation:
		if waits := c.explainCephVolume(v.Spec.CSI.VolumeHandle); waits != nil {
			return waits
		}
	case err == nil:
		if why := c.explainMissingVolume(name, v.Spec.CSI.VolumeHandle); why != "" {
			return []runtime.Wait{{For: "its data: " + why, By: "you"}}
		}
	}
	if expansionTarget(claim, v) != nil {
		if warning := c.events.Warning(claim.UID); warning != "" {
			return []runtime.Wait{{For: "its volume to be expanded: " + warning, By: describeLocation(name)}}
		}
	}
	if class := requestedAttributesClass(claim); class != "" {
		return []runtime.Wait{{For: "a supported PVC spec: " + modificationRefusal(v, class), By: "you"}}
	}
	return nil
}
