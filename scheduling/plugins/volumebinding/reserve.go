package volumebinding

import (
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// reservation holds what was found for the pod's claims.
type reservation struct {
	node    string
	labels  map[string]string // of the node
	found   []found
	objects plugin.Objects
	timeout time.Duration
}

// Reserve holds the volumes that were found for the node.
func (f Plugin) Reserve(p *cluster.Pod, n *cluster.Node, o plugin.Objects) (plugin.Reservation, error) {
	if len(p.Claims) == 0 {
		return nil, nil
	}
	need, text := read(p.Pod, o)
	if text != "" {
		return nil, errors.New(text)
	}
	got, r := need.find(n, o)
	if r != nil {
		return nil, errors.New(r.Texts[0])
	}
	if len(got) == 0 {
		return nil, nil
	}
	held := o.Held()
	for _, g := range got {
		key := g.claim.Namespace + "/" + g.claim.Name
		if g.volume != nil {
			held.Volumes[g.volume.Name] = key
		} else {
			held.Claims[key] = n.Name
		}
	}
	return &reservation{node: n.Name, labels: n.Labels, found: got, objects: o, timeout: time.Duration(f.Timeout) * time.Second}, nil
}

// Release lets go of what was held.
func (r *reservation) Release() {
	held := r.objects.Held()
	for _, g := range r.found {
		if g.volume != nil {
			delete(held.Volumes, g.volume.Name)
		} else {
			delete(held.Claims, g.claim.Namespace+"/"+g.claim.Name)
		}
	}
}

// Undo does nothing: volumes that are bound stay so.
func (*reservation) Undo(context.Context, kubernetes.Interface) error { return nil }

// Commit binds the volumes, asks for those that are to be provisioned, and waits
// until all claims are bound.
func (r *reservation) Commit(ctx context.Context, client kubernetes.Interface) error {
	written := make([]string, len(r.found)) // the resource version of the volume or claim that has the choice
	for i, g := range r.found {
		var err error
		if g.volume != nil {
			written[i], err = bind(ctx, client, g)
		} else {
			written[i], err = r.provision(ctx, client, g)
		}
		if err != nil {
			return err
		}
	}
	return r.awaitBinding(ctx, written)
}

// awaitBinding checks the claims again after each change of one of them or of its volume.
func (r *reservation) awaitBinding(ctx context.Context, written []string) error {
	var keys []string
	for _, g := range r.found {
		keys = append(keys, g.claim.Namespace+"/"+g.claim.Name)
		if g.volume != nil {
			keys = append(keys, g.volume.Name)
		}
	}
	changed, unsubscribe := r.objects.SubscribeStorage(keys...)
	defer unsubscribe()
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	asked := map[types.UID]bool{}
	for {
		unbound, err := r.firstUnboundClaim(written, asked)
		if unbound == "" || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("persistentvolumeclaim %s is not bound yet after %v", unbound, r.timeout)
		}
	}
}

// firstUnboundClaim returns a claim's namespace/name, or "" if all are bound. It records in asked the claims that the cache
// has shown with the selected node.
func (r *reservation) firstUnboundClaim(written []string, asked map[types.UID]bool) (string, error) {
	for i, g := range r.found {
		c := r.objects.Claim(g.claim.Namespace, g.claim.Name)
		switch {
		case c == nil || c.UID != g.claim.UID:
			return "", fmt.Errorf("persistentvolumeclaim %s/%s is gone", g.claim.Namespace, g.claim.Name)
		case isBound(c):
			pv := r.objects.Volume(c.Spec.VolumeName)
			if pv == nil {
				break // the cache will show it
			}
			if volume.CheckNodeAffinity(pv, r.labels) != nil {
				// A copy is made where its source is, whatever node was selected.
				return "", fmt.Errorf("persistentvolume %s of persistentvolumeclaim %s/%s cannot be reached from node %s", pv.Name, c.Namespace, c.Name, r.node)
			}
			continue
		case g.volume != nil:
			pv := r.objects.Volume(g.volume.Name)
			if pv == nil || reached(pv.ResourceVersion, written[i]) && (pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != c.UID) {
				return "", fmt.Errorf("persistentvolume %s is no longer bound to persistentvolumeclaim %s/%s", g.volume.Name, c.Namespace, c.Name)
			}
		case c.Annotations[volume.AnnSelectedNode] == r.node:
			asked[c.UID] = true
		case asked[c.UID] || reached(c.ResourceVersion, written[i]):
			// The provisioner takes it off again when the node has no room.
			return "", fmt.Errorf("provisioning for persistentvolumeclaim %s/%s failed on node %s", c.Namespace, c.Name, r.node)
		}
		return c.Namespace + "/" + c.Name, nil
	}
	return "", nil
}

// reached reports whether a cached object is at least as new as one that was written.
func reached(cached, written string) bool {
	order, err := resourceversion.CompareResourceVersion(cached, written)
	return err == nil && order >= 0
}

func bind(ctx context.Context, client kubernetes.Interface, g found) (version string, err error) {
	pv, dirty, err := volume.GetBindVolumeToClaim(g.volume, g.claim)
	if err != nil {
		return "", fmt.Errorf("bind persistentvolume %s: %w", g.volume.Name, err)
	}
	if !dirty {
		return pv.ResourceVersion, nil
	}
	updated, err := client.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
	if err != nil {
		return "", fmt.Errorf("bind persistentvolume %s: %w", pv.Name, err)
	}
	return updated.ResourceVersion, nil
}

func (r *reservation) provision(ctx context.Context, client kubernetes.Interface, g found) (version string, err error) {
	if g.claim.Annotations[volume.AnnSelectedNode] == r.node {
		return g.claim.ResourceVersion, nil
	}
	patch := fmt.Sprintf(`{"metadata":{"uid":%q,"annotations":{%q:%q}}}`, g.claim.UID, volume.AnnSelectedNode, r.node)
	patched, err := client.CoreV1().PersistentVolumeClaims(g.claim.Namespace).Patch(ctx, g.claim.Name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil // the cache will show that it is gone
	}
	if err != nil {
		return "", fmt.Errorf("select node %s for persistentvolumeclaim %s/%s: %w", r.node, g.claim.Namespace, g.claim.Name, err)
	}
	return patched.ResourceVersion, nil
}
