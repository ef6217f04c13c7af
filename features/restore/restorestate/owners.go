package restorestate

import (
	"bytes"
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/store"
)

const (
	crdPrefix = "/registry/apiextensions.k8s.io/customresourcedefinitions/"
	// maxOwnerDepth ends the search in a cycle of owners.
	maxOwnerDepth = 8
)

var crdResource = schema.GroupResource{Group: "apiextensions.k8s.io", Resource: "customresourcedefinitions"}

// protobufMagic begins every object that the API server stores as protobuf.
var protobufMagic = []byte("k8s\x00")

// awaitsGarbageCollection reports whether the garbage collector would delete a PVC because all of its owners are deleted or
// terminating. An owner that cannot be found or read counts as deleted, so that the volume is retained.
func awaitsGarbageCollection(ctx context.Context, c *storageCodec, s *store.Store, claim *corev1.PersistentVolumeClaim) bool {
	for _, ref := range claim.OwnerReferences {
		if ref.APIVersion == "v1" && ref.Kind == "Pod" {
			// A generic ephemeral volume is meant to go with its pod. A StatefulSet makes a pod the owner of its PVCs only
			// when it scales that pod down, possibly before it deletes the pod.
			if strings.HasPrefix(claim.Name, ref.Name+"-") {
				return false
			}
			continue
		}
		if c.ownerStays(ctx, s, claim.Namespace, ref, maxOwnerDepth) {
			return false
		}
	}
	return len(claim.OwnerReferences) > 0
}

// ownerStays reports whether an owner exists, and neither it, its CRD nor all of its own owners are being deleted.
func (c *storageCodec) ownerStays(ctx context.Context, s *store.Store, namespace string, ref metav1.OwnerReference, depth int) bool {
	owner := c.ownerMetadata(ctx, s, namespace, ref)
	if owner == nil || owner.DeletionTimestamp != nil || depth == 0 {
		return false
	}
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind))
	if kv := getKey(s, crdPrefix+resource.GroupResource().String()); kv != nil {
		if crd, err := c.metadata(ctx, crdResource, kv); err != nil || crd.DeletionTimestamp != nil {
			return false
		}
	}
	return len(owner.OwnerReferences) == 0 ||
		slices.ContainsFunc(owner.OwnerReferences, func(next metav1.OwnerReference) bool { return c.ownerStays(ctx, s, namespace, next, depth-1) })
}

// ownerMetadata returns the metadata of the object that ref names, or nil. Without a running API server, the name of the resource
// has to be derived from the kind.
func (c *storageCodec) ownerMetadata(ctx context.Context, s *store.Store, namespace string, ref metav1.OwnerReference) *metav1.PartialObjectMetadata {
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind))
	for _, group := range []string{"", resource.Group} { // only the keys of custom resources have the group
		for _, scope := range []string{namespace, ""} {
			kv := getKey(s, path.Join("/registry", group, resource.Resource, scope, ref.Name))
			if kv == nil {
				continue
			}
			if owner, err := c.metadata(ctx, resource.GroupResource(), kv); err == nil && owner.UID == ref.UID {
				return owner
			}
		}
	}
	return nil
}

// metadata reads the metadata of a stored object of any kind.
func (c *storageCodec) metadata(ctx context.Context, resource schema.GroupResource, kv *mvccpb.KeyValue) (*metav1.PartialObjectMetadata, error) {
	data, err := c.decrypt(ctx, resource, kv)
	if err != nil {
		return nil, err
	}
	object := &metav1.PartialObjectMetadata{}
	data, isProtobuf := bytes.CutPrefix(data, protobufMagic)
	if !isProtobuf {
		return object, json.Unmarshal(data, object)
	}
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(data); err != nil {
		return nil, err
	}
	return object, object.Unmarshal(envelope.Raw)
}
