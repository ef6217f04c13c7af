package hollow

import (
	"bytes"
	"context"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// Load is like Register, but writes the nodes' objects directly to the store. They get the managed fields of the first
// node, which registers through the API, so that later updates cost the API server as much as usual.
func (c *Cluster) Load(ctx context.Context, n int) error {
	if err := c.Register(ctx, 1); err != nil {
		return err
	}
	template, err := c.nodes[0].readTemplate(ctx)
	if err != nil {
		return err
	}
	if c.cfg.Behavior.clearsLeaseFields {
		template.lease.ManagedFields = nil
	}
	added, err := c.add(n)
	if err != nil {
		return err
	}
	writer := &storeWriter{Store: c.cfg.Store, batchSize: c.cfg.Store.LoadBatchSize, ctx: ctx}
	return c.forEach(ctx, concurrentNodes+4*writer.batchSize, added, func(n *node, ctx context.Context) error { return n.load(ctx, writer, template) })
}

// nodeTemplate has the objects of a registered node.
type nodeTemplate struct {
	node    corev1.Node
	csiNode storagev1.CSINode
	lease   coordinationv1.Lease
}

// readTemplate waits until the controllers have annotated the node.
func (n *node) readTemplate(ctx context.Context) (*nodeTemplate, error) {
	for {
		t := &nodeTemplate{}
		for path, decode := range map[string]func([]byte) error{nodesPath: t.node.Unmarshal, csiNodesPath: t.csiNode.Unmarshal, leasesPath: t.lease.Unmarshal} {
			body, err := n.client.callWithRetries(ctx, "template", get(path+"/"+n.name))
			if err == nil {
				err = decode(unwrap(body))
			}
			if err != nil {
				return nil, err
			}
		}
		if t.node.Annotations[corev1.ObjectTTLAnnotationKey] != "" {
			return t, nil
		}
		if !delay.Sleep(ctx, 100*time.Millisecond) {
			return nil, fmt.Errorf("the Node %s lacks the annotation %s", n.name, corev1.ObjectTTLAnnotationKey)
		}
	}
}

// load stores the node's objects as the controllers would leave them, and starts its heartbeats.
func (n *node) load(ctx context.Context, writer *storeWriter, t *nodeTemplate) error {
	o := n.object()
	o.Spec.ProviderID = "tripod://" + n.name
	o.Annotations[corev1.ObjectTTLAnnotationKey] = objectTTL(n.cluster.size.Load())
	store := func(prefix, apiVersion string, object testpods.Message, meta, template *metav1.ObjectMeta) error {
		meta.Namespace, meta.UID, meta.CreationTimestamp = template.Namespace, uuid.NewUUID(), metav1.Now()
		for _, entry := range template.ManagedFields {
			set := bytes.ReplaceAll(entry.FieldsV1.GetRawBytes(), []byte(t.node.UID), []byte(o.UID))
			entry.FieldsV1 = metav1.NewFieldsV1(string(bytes.ReplaceAll(set, []byte(t.node.Spec.PodCIDR), []byte(o.Spec.PodCIDR))))
			meta.ManagedFields = append(meta.ManagedFields, entry)
		}
		for {
			version, err := writer.put(prefix+n.name, apiVersion, object)
			if err == nil || !delay.Sleep(ctx, time.Second) {
				meta.ResourceVersion = version
				return err
			}
		}
	}
	if err := store("/registry/minions/", "v1", o, &o.ObjectMeta, &t.node.ObjectMeta); err != nil {
		return err
	}
	csiNode, h := &storagev1.CSINode{ObjectMeta: n.dependentMeta(o.UID)}, n.newHeartbeat(o.UID, metav1.NowMicro())
	if err := store("/registry/csinodes/", "storage.k8s.io/v1", csiNode, &csiNode.ObjectMeta, &t.csiNode.ObjectMeta); err != nil {
		return err
	}
	if err := store(leaseKeyPrefix, leaseAPIVersion, &h.lease, &h.lease.ObjectMeta, &t.lease.ObjectMeta); err != nil {
		return err
	}
	h.start(h.untilNextRenewal())
	return nil
}

// objectTTL returns the annotation that the TTL controller sets in a cluster that has grown to the given size.
func objectTTL(nodes int64) string {
	switch {
	case nodes <= 100:
		return "0"
	case nodes <= 500:
		return "15"
	case nodes <= 1000:
		return "30"
	case nodes <= 2000:
		return "60"
	}
	return "300"
}
