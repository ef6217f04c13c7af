package diskprovisioner

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/disks"
)

// explain says what a claim on the hosts' own disks waits for: which node, which pool, how
// much.
func (c *controller) explain(namespace, name string) ([]runtime.Wait, error) {
	claim, err := c.claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil {
		return nil, err
	}
	if claim.Spec.VolumeName != "" {
		return c.explainBound(claim), nil
	}
	a, err := c.surroundings(context.Background(), claim)
	if _, ok := err.(errMissing); ok {
		return []runtime.Wait{{For: err.Error(), By: "you"}}, nil
	}
	if err != nil || !ours(claim, a.class) {
		return nil, err
	}
	if ref := sourceOf(claim); populated(claim) && a.made == nil {
		return []runtime.Wait{{For: fmt.Sprintf("a volume populator to fill it from %s %s: install the populator for that kind if none is running", ref.Kind, ref.Name), By: "you"}}, nil
	}
	s := decide(a)
	switch s.do {
	case refuse:
		return []runtime.Wait{{For: "a claim that can be met: " + s.why, By: "you"}}, nil
	case wait:
		return []runtime.Wait{{For: "room: " + s.why, By: "you"}}, nil
	case create:
		by, why := "node "+s.node, ""
		if said := c.said.Warning(claim.UID); said != "" {
			why = ": " + said
		}
		return []runtime.Wait{{For: fmt.Sprintf("node %s to make %s in its pool %s%s", s.node, disks.Bytes(claim.Spec.Resources.Requests.Storage().Value()), pool(a.class), why), By: by}}, nil
	}
	if why := c.crowded(a); why != "" {
		return []runtime.Wait{{For: "room: " + why, By: "you"}}, nil
	}
	return nil, nil
}

// soon is how long who explains waits for a node.
const soon = 5 * time.Second

// missing asks a node whether it has a volume, and says what to do if not. What the node cannot tell, nobody waits for.
func (c *controller) missing(node, handle string) string {
	ctx, cancel := context.WithTimeout(context.Background(), soon)
	defer cancel()
	in, _, err := disks.ParseHandle(handle)
	if err != nil {
		return ""
	}
	pools, err := c.disks.Pools(ctx, node)
	if err != nil {
		return ""
	}
	i := slices.IndexFunc(pools, func(p disks.Pool) bool { return p.Name == in })
	switch {
	case i < 0:
		return fmt.Sprintf("node %s has no pool %s any more: put it back into storage.pools of its noded.yaml", node, in)
	case pools[i].Method == disks.None:
		return fmt.Sprintf("on node %s, %s", node, pools[i].Message)
	}
	volumes, err := c.disks.Volumes(ctx, node)
	if err != nil || slices.ContainsFunc(volumes, func(v disks.Listed) bool { return v.Handle == handle }) {
		return ""
	}
	return disks.Lost(handle, node, pools[i].Where)
}

// explainBound says where the volume is when that keeps the claim from what it asks for.
func (c *controller) explainBound(claim *corev1.PersistentVolumeClaim) []runtime.Wait {
	v, err := c.volumes.Get(claim.Spec.VolumeName)
	if err != nil || !isOurs(v) {
		return nil
	}
	name := nodeOf(v)
	node, err := c.nodes.Get(name)
	switch {
	case apierrors.IsNotFound(err):
		return []runtime.Wait{{For: fmt.Sprintf("node %s, which is gone and has its data: have the host join again under this name, or delete the claim and its pod to begin with an empty volume", name), By: "you"}}
	case err == nil && !ready(node):
		return []runtime.Wait{{For: fmt.Sprintf("node %s, which is not ready and has its data", name), By: "node " + name}}
	case err == nil:
		if why := c.missing(name, v.Spec.CSI.VolumeHandle); why != "" {
			return []runtime.Wait{{For: "its data: " + why, By: "you"}}
		}
	}
	if growth(claim, v) != nil {
		if said := c.said.Warning(claim.UID); said != "" {
			return []runtime.Wait{{For: "its volume to grow: " + said, By: "node " + name}}
		}
	}
	return nil
}
