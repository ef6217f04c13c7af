package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/store"
)

const (
	deviceTaintRulePrefix = "/registry/devicetaintrules/"
	resourceSlicePrefix   = "/registry/resourceslices/"
)

var (
	deviceTaintRuleResource = schema.GroupResource{Group: resourcev1.GroupName, Resource: "devicetaintrules"}
	resourceSliceResource   = schema.GroupResource{Group: resourcev1.GroupName, Resource: "resourceslices"}
)

// removeStaleDeviceTaints removes the NoExecute taints of devices that replaced lacks, and describes them. They would evict
// the pods that use a repaired device.
func (c *storageCodec) removeStaleDeviceTaints(ctx context.Context, restored, replaced *store.Store) (removed []string, err error) {
	if !c.sameCluster(ctx, restored, replaced) {
		return nil, nil
	}
	ruleErr := forEachKey(restored, deviceTaintRulePrefix, func(kv *mvccpb.KeyValue) error {
		if evicted, err := c.ruleEvicts(ctx, kv); err != nil || !evicted {
			return err
		}
		if evicts, err := c.ruleEvicts(ctx, getKey(replaced, string(kv.Key))); err != nil || evicts {
			return err
		}
		removed = append(removed, "DeviceTaintRule "+string(kv.Key[len(deviceTaintRulePrefix):]))
		return deleteKey(restored, kv.Key)
	})
	err = forEachKey(restored, resourceSlicePrefix, func(kv *mvccpb.KeyValue) error {
		slice, latest, before := &resourcev1.ResourceSlice{}, &resourcev1.ResourceSlice{}, len(removed)
		if err := c.decode(ctx, resourceSliceResource, kv, slice); err != nil || !c.get(ctx, replaced, resourceSliceResource, string(kv.Key), latest) {
			return err
		}
		evicts := func(t resourcev1.DeviceTaint) bool { return t.Effect == resourcev1.DeviceTaintEffectNoExecute }
		for i, device := range slice.Spec.Devices {
			repaired := func(d resourcev1.Device) bool { return d.Name == device.Name && !slices.ContainsFunc(d.Taints, evicts) }
			if slices.ContainsFunc(device.Taints, evicts) && slices.ContainsFunc(latest.Spec.Devices, repaired) {
				slice.Spec.Devices[i].Taints = slices.DeleteFunc(device.Taints, evicts)
				removed = append(removed, "device "+slice.Spec.Pool.Name+"/"+device.Name)
			}
		}
		if len(removed) == before {
			return nil
		}
		return c.putObject(ctx, restored, resourceSliceResource, kv, slice)
	})
	return removed, errors.Join(ruleErr, err)
}

// ruleEvicts reports whether a DeviceTaintRule, in any storage version, has the effect NoExecute. kv may be nil.
func (c *storageCodec) ruleEvicts(ctx context.Context, kv *mvccpb.KeyValue) (bool, error) {
	if kv == nil {
		return false, nil
	}
	_, fields, err := c.decodeRule(ctx, kv)
	return hasNoExecuteEffect(fields), err
}

func hasNoExecuteEffect(rule map[string]any) bool {
	effect, _, _ := unstructured.NestedString(rule, "spec", "taint", "effect")
	return effect == string(resourcev1.DeviceTaintEffectNoExecute)
}

// decodeRule returns a DeviceTaintRule in its storage version, and a copy of its fields.
func (c *storageCodec) decodeRule(ctx context.Context, kv *mvccpb.KeyValue) (runtime.Object, map[string]any, error) {
	data, err := c.decrypt(ctx, deviceTaintRuleResource, kv)
	if err != nil {
		return nil, nil, err
	}
	rule, err := runtime.Decode(scheme.Codecs.UniversalDeserializer(), data)
	if err != nil {
		return nil, nil, err
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(rule)
	return rule, fields, err
}

// PreventDeviceEvictions changes the device taints from NoExecute to NoSchedule if replaced cannot tell which devices have
// been repaired, and describes them. Pods then keep a repaired device, and no new pod gets a broken one.
//
// The arguments and the handling of errors are those of InvalidateAttachments.
func PreventDeviceEvictions(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (changed []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	if c.sameCluster(ctx, restored, replaced) {
		return nil, nil
	}
	ruleErr := forEachKey(restored, deviceTaintRulePrefix, func(kv *mvccpb.KeyValue) error {
		rule, fields, err := c.decodeRule(ctx, kv)
		if err != nil || !hasNoExecuteEffect(fields) {
			return err
		}
		if err := unstructured.SetNestedField(fields, string(resourcev1.DeviceTaintEffectNoSchedule), "spec", "taint", "effect"); err != nil {
			return err
		}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(fields, rule); err != nil {
			return err
		}
		changed = append(changed, "DeviceTaintRule "+string(kv.Key[len(deviceTaintRulePrefix):]))
		return c.putObject(ctx, restored, deviceTaintRuleResource, kv, rule)
	})
	err = forEachKey(restored, resourceSlicePrefix, func(kv *mvccpb.KeyValue) error {
		slice, before := &resourcev1.ResourceSlice{}, len(changed)
		if err := c.decode(ctx, resourceSliceResource, kv, slice); err != nil {
			return err
		}
		for _, device := range slice.Spec.Devices {
			for i, taint := range device.Taints {
				if taint.Effect == resourcev1.DeviceTaintEffectNoExecute {
					device.Taints[i].Effect = resourcev1.DeviceTaintEffectNoSchedule
					changed = append(changed, "device "+slice.Spec.Pool.Name+"/"+device.Name)
				}
			}
		}
		if len(changed) == before {
			return nil
		}
		return c.putObject(ctx, restored, resourceSliceResource, kv, slice)
	})
	return slices.Compact(changed), errors.Join(ruleErr, err)
}
