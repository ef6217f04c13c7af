package restorestate

import (
	"context"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/store"
)

// mayBeScaledAway reports whether a StatefulSet with the policy whenScaled: Delete is about to delete a PVC, or an HPA can
// make it do so. It is true if one of those objects cannot be read.
func (c *storageCodec) mayBeScaledAway(ctx context.Context, s *store.Store, claim *corev1.PersistentVolumeClaim) (scaledAway bool) {
	err := forEachKey(s, "/registry/statefulsets/"+claim.Namespace+"/", func(kv *mvccpb.KeyValue) error {
		set := &appsv1.StatefulSet{}
		if err := c.decode(ctx, appsv1.Resource("statefulsets"), kv, set); err != nil {
			return err
		}
		policy := set.Spec.PersistentVolumeClaimRetentionPolicy
		if policy == nil || policy.WhenScaled != appsv1.DeletePersistentVolumeClaimRetentionPolicyType {
			return nil
		}
		for _, template := range set.Spec.VolumeClaimTemplates {
			ordinal, matches := strings.CutPrefix(claim.Name, template.Name+"-"+set.Name+"-")
			if _, err := strconv.Atoi(ordinal); !matches || err != nil {
				continue
			}
			fewest, err := c.fewestReplicas(ctx, s, set)
			if err != nil {
				return err
			}
			set.Spec.Replicas = &fewest
			scaledAway = scaledAway || !wantsPod(set, set.Name+"-"+ordinal)
			return nil
		}
		return nil
	})
	return scaledAway || err != nil
}

// fewestReplicas returns the lowest number of replicas that the StatefulSet or one of its HPAs allows.
func (c *storageCodec) fewestReplicas(ctx context.Context, s *store.Store, set *appsv1.StatefulSet) (int32, error) {
	fewest := ptr.Deref(set.Spec.Replicas, 1)
	limit := func(kind, name string, minReplicas *int32) {
		if kind == "StatefulSet" && name == set.Name {
			fewest = min(fewest, ptr.Deref(minReplicas, 1))
		}
	}
	err := forEachKey(s, "/registry/horizontalpodautoscalers/"+set.Namespace+"/", func(kv *mvccpb.KeyValue) error {
		data, err := c.decrypt(ctx, schema.GroupResource{Group: autoscalingv2.GroupName, Resource: "horizontalpodautoscalers"}, kv)
		if err != nil {
			return err
		}
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(data, nil, nil)
		if err != nil {
			return err
		}
		switch hpa := object.(type) {
		case *autoscalingv1.HorizontalPodAutoscaler:
			limit(hpa.Spec.ScaleTargetRef.Kind, hpa.Spec.ScaleTargetRef.Name, hpa.Spec.MinReplicas)
		case *autoscalingv2.HorizontalPodAutoscaler:
			limit(hpa.Spec.ScaleTargetRef.Kind, hpa.Spec.ScaleTargetRef.Name, hpa.Spec.MinReplicas)
		}
		return nil
	})
	return fewest, err
}
