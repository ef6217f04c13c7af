package restorestate

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/store"
)

// Review names the restored objects about which only the operator can decide.
type Review struct {
	// ClaimsWithoutVolume are Bound, but their PersistentVolume was deleted after the snapshot.
	ClaimsWithoutVolume []string
	// NewerVolumes has the PersistentVolumes that were created after the snapshot, and that KeepNewerClaims has not copied.
	NewerVolumes []string
	// ReturningNodes were deleted after the snapshot.
	ReturningNodes []string
	// Terminating has the namespaces and CRDs whose deletion will continue, with all their objects.
	Terminating []string
}

// FindObjectsToReview changes nothing. The arguments and the handling of errors are those of InvalidateAttachments.
func FindObjectsToReview(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (review Review, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	findTerminating := func(prefix string, resource schema.GroupResource) error {
		return forEachKey(restored, prefix, func(kv *mvccpb.KeyValue) error {
			object, err := c.metadata(ctx, resource, kv)
			if err != nil {
				return err
			}
			if object.DeletionTimestamp != nil {
				review.Terminating = append(review.Terminating, resource.Resource+"/"+object.Name)
			}
			return nil
		})
	}
	err = errors.Join(findTerminating(namespacePrefix, namespaceResource), findTerminating(crdPrefix, crdResource))
	if !c.sameCluster(ctx, restored, replaced) {
		return review, err
	}
	err = errors.Join(err,
		forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
			if !hasKey(replaced, string(kv.Key)) {
				review.ReturningNodes = append(review.ReturningNodes, strings.TrimPrefix(string(kv.Key), nodePrefix))
			}
			return nil
		}),
		forEachKey(replaced, volumePrefix, func(kv *mvccpb.KeyValue) error {
			if !hasKey(restored, string(kv.Key)) {
				review.NewerVolumes = append(review.NewerVolumes, strings.TrimPrefix(string(kv.Key), volumePrefix))
			}
			return nil
		}),
		forEachKey(restored, claimPrefix, func(kv *mvccpb.KeyValue) error {
			claim := &corev1.PersistentVolumeClaim{}
			if err := c.decode(ctx, claimResource, kv, claim); err != nil {
				return err
			}
			if claim.Status.Phase == corev1.ClaimBound && !hasKey(replaced, volumePrefix+claim.Spec.VolumeName) {
				review.ClaimsWithoutVolume = append(review.ClaimsWithoutVolume, claim.Namespace+"/"+claim.Name)
			}
			return nil
		}))
	return review, err
}

// OverlappingServiceCIDRs names the ServiceCIDRs that overlap the pod network, which may have grown since the snapshot.
func OverlappingServiceCIDRs(ctx context.Context, restored *store.Store, keys Keyring, podNetwork []netip.Prefix) (names []string, err error) {
	c := &storageCodec{transformers: keys.Active.transformers}
	overlaps := func(cidr string) bool {
		prefix, err := netip.ParsePrefix(cidr)
		return err == nil && slices.ContainsFunc(podNetwork, prefix.Overlaps)
	}
	err = forEachKey(restored, "/registry/servicecidrs/", func(kv *mvccpb.KeyValue) error {
		serviceCIDR := &networkingv1.ServiceCIDR{}
		err := c.decode(ctx, networkingv1.Resource("servicecidrs"), kv, serviceCIDR)
		if slices.ContainsFunc(serviceCIDR.Spec.CIDRs, overlaps) {
			names = append(names, serviceCIDR.Name)
		}
		return err
	})
	return names, err
}
