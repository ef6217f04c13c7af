package objects

import (
	"strconv"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

var partialMetadataType = metav1.TypeMeta{Kind: "PartialObjectMetadata", APIVersion: metav1.SchemeGroupVersion.String()}

// partialMetadata returns the metadata of v. Of a pod or a custom resource, it decodes nothing else.
func (r *Resource) partialMetadata(v *version) (*metav1.PartialObjectMetadata, error) {
	if s := r.readStoredCustom(v); s != nil {
		return new(s.PartialObjectMetadata), nil // a copy, because encoders set the kind
	}
	partial := &metav1.PartialObjectMetadata{TypeMeta: partialMetadataType}
	if r.readStoredPod(v, func(p storedPod) bool {
		return r.verifyPod(v, &p) && partial.ObjectMeta.Unmarshal(p.metadataBeforeRV) == nil && partial.ObjectMeta.Unmarshal(p.metadataAfterRV) == nil
	}) {
		partial.ResourceVersion = strconv.FormatInt(v.rev, 10)
		return partial, nil
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	return partialMetadataOf(f.object)
}

func partialMetadataOf(o runtime.Object) (*metav1.PartialObjectMetadata, error) {
	m, err := meta.Accessor(o)
	if err != nil {
		return nil, err
	}
	partial := meta.AsPartialObjectMetadata(m)
	partial.TypeMeta = partialMetadataType
	return partial, nil
}
