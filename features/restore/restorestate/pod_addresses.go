package restorestate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/store"
)

const systemNamespaceKey = "/registry/namespaces/kube-system"

// UpdatePodAddresses gives each pod in restored the addresses that it has in replaced, or none if it no longer runs there.
// Its addresses from the snapshot may belong to another pod by now, to which network policies would grant its access
// until the node reports again.
//
// If replaced is lost or belongs to another cluster, no address is confirmed, and all are removed. EndpointSlices are
// updated to match. The arguments and the handling of errors are those of InvalidateAttachments.
func UpdatePodAddresses(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	if !c.sameCluster(ctx, restored, replaced) {
		replaced = store.New(store.Options{})
	}
	err := forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod, latest := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || pod.Spec.HostNetwork || podFinished(pod) {
			return err
		}
		exists := c.get(ctx, replaced, podResource, string(kv.Key), latest)
		if !exists && hasKey(replaced, string(kv.Key)) {
			return errors.New("the pod cannot be read in the replaced state")
		}
		var current corev1.PodStatus
		if exists && latest.UID == pod.UID && latest.Spec.NodeName == pod.Spec.NodeName && !podFinished(latest) {
			current = latest.Status
		}
		if slices.Equal(pod.Status.PodIPs, current.PodIPs) {
			return nil
		}
		pod.Status.PodIP, pod.Status.PodIPs = current.PodIP, current.PodIPs
		return c.putObject(ctx, restored, podResource, kv, pod)
	})
	return errors.Join(err, c.updateEndpoints(ctx, restored))
}

// updateEndpoints gives each endpoint its pod's address, or removes it if the pod has none, and marks those of ready pods as
// ready. Nodes may read the EndpointSlices before the controller has corrected them.
func (c *storageCodec) updateEndpoints(ctx context.Context, s *store.Store) error {
	resource := discoveryv1.Resource("endpointslices")
	return forEachKey(s, "/registry/endpointslices/", func(kv *mvccpb.KeyValue) error {
		slice := &discoveryv1.EndpointSlice{}
		if err := c.decode(ctx, resource, kv, slice); err != nil || slice.Labels[discoveryv1.LabelManagedBy] != "endpointslice-controller.k8s.io" {
			return err
		}
		var updated []discoveryv1.Endpoint
		for _, e := range slice.Endpoints {
			if e.TargetRef != nil {
				pod := &corev1.Pod{}
				exists := c.get(ctx, s, podResource, podPrefix+e.TargetRef.Namespace+"/"+e.TargetRef.Name, pod)
				i := slices.IndexFunc(pod.Status.PodIPs, func(ip corev1.PodIP) bool {
					return strings.Contains(ip.IP, ":") == (slice.AddressType == discoveryv1.AddressTypeIPv6)
				})
				if !exists || i < 0 {
					continue
				}
				e.Addresses, e.NodeName = []string{pod.Status.PodIPs[i].IP}, &pod.Spec.NodeName
				if podReady(pod) {
					e.Conditions = discoveryv1.EndpointConditions{Ready: ptr.To(true), Serving: ptr.To(true), Terminating: ptr.To(false)}
				}
			}
			updated = append(updated, e)
		}
		if equality.Semantic.DeepEqual(updated, slice.Endpoints) {
			return nil
		}
		slice.Endpoints = updated
		return c.putObject(ctx, s, resource, kv, slice)
	})
}

// sameCluster reports whether both states stem from one cluster, which the UID of the namespace kube-system identifies.
func (c *storageCodec) sameCluster(ctx context.Context, restored, replaced *store.Store) bool {
	resource := corev1.Resource("namespaces")
	var old, latest corev1.Namespace
	return replaced != nil && c.get(ctx, restored, resource, systemNamespaceKey, &old) && c.get(ctx, replaced, resource, systemNamespaceKey, &latest) && old.UID == latest.UID
}
