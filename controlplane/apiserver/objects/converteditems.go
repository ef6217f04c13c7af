package objects

import (
	"encoding/json"
	"fmt"
	"strconv"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
)

var partialMetadataType = metav1.TypeMeta{Kind: "PartialObjectMetadata", APIVersion: metav1.SchemeGroupVersion.String()}

// CanConvert implements splice.ConvertibleItems.
func (l listItems) CanConvert(to splice.Conversion) bool {
	return to == splice.Metadata || l.r.c.Table != nil
}

// partialMetadata returns the metadata of v. Of a pod, it decodes nothing else.
func (r *Resource) partialMetadata(v *version) (*metav1.PartialObjectMetadata, error) {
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

// encodeTableRow returns v as a row of a table in JSON. Rows contain ages, so the decoded object is cached instead.
func (r *Resource) encodeTableRow(v *version, format *splice.Format) ([]byte, error) {
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	r.cacheDecoded(v, f)
	table, err := r.c.Table.ConvertToTable(r.ctx, f.object, &metav1.TableOptions{NoHeaders: true})
	if err != nil {
		return nil, fmt.Errorf("convert %s to a table: %w", v.stored.Key(), err)
	}
	if len(table.Rows) != 1 {
		return nil, fmt.Errorf("the table of %s has %d rows instead of one", v.stored.Key(), len(table.Rows))
	}
	row := &table.Rows[0]
	if format.Conversion == splice.TableWithObjects {
		row.Object.Object, err = r.scheme.ConvertToVersion(f.object, format.Version)
	} else {
		row.Object.Object, err = partialMetadataOf(f.object)
	}
	if err != nil {
		return nil, fmt.Errorf("convert %s for a table: %w", v.stored.Key(), err)
	}
	return json.Marshal(row)
}
