package storage

import (
	"encoding/json"
	"slices"
	"sync"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/store"
)

// crdColumns follows the printer columns of one version of a CRD.
type crdColumns struct {
	store   *store.Store
	key     string // of the CRD
	version string

	mu        sync.Mutex
	builtFrom int64 // the CRD's revision
	built     rest.TableConvertor
}

// convertor returns the table convertor for the stored CRD, or nil if the registry has to build the table.
func (t *crdColumns) convertor() rest.TableConvertor {
	var crd *store.Version
	err := t.store.Scan([]byte(t.key), nil, 0, func(v *store.Version) bool {
		crd = v
		return false
	})
	if err != nil || crd == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.builtFrom != crd.ModRevision() {
		t.builtFrom, t.built = crd.ModRevision(), newCustomConvertor(crd, t.version)
	}
	return t.built
}

// storedCRD has what a table depends on. Decoding a whole schema would take longer than most tables. CRDs are stored as
// v1beta1, which has the fields that all versions share in the spec. Its JSONPath matches, because case is ignored.
type storedCRD struct {
	Spec struct {
		AdditionalPrinterColumns []apiextensionsv1.CustomResourceColumnDefinition
		Validation               storedSchema
		Versions                 []storedCRDVersion
	}
}

type storedCRDVersion struct {
	Name                     string
	AdditionalPrinterColumns []apiextensionsv1.CustomResourceColumnDefinition
	Schema                   storedSchema
}

type storedSchema struct {
	OpenAPIV3Schema struct {
		Properties struct{ Items *struct{} }
	}
}

// hasItems reports whether objects may have a field named items, for which upstream prints them as lists.
func (s storedSchema) hasItems() bool { return s.OpenAPIV3Schema.Properties.Items != nil }

// newCustomConvertor returns nil if the CRD is not plain JSON, or if an object may not be one row.
func newCustomConvertor(stored *store.Version, version string) rest.TableConvertor {
	var crd storedCRD
	if json.Unmarshal(stored.Value(), &crd) != nil {
		return nil
	}
	i := slices.IndexFunc(crd.Spec.Versions, func(v storedCRDVersion) bool { return v.Name == version })
	if i < 0 || crd.Spec.Validation.hasItems() || crd.Spec.Versions[i].Schema.hasItems() {
		return nil
	}
	columns := slices.Concat(crd.Spec.AdditionalPrinterColumns, crd.Spec.Versions[i].AdditionalPrinterColumns) // One is empty.
	if len(columns) == 0 {
		columns = []apiextensionsv1.CustomResourceColumnDefinition{
			{Name: "Age", Type: "date", Description: metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"], JSONPath: ".metadata.creationTimestamp"},
		}
	}
	convertor, err := objects.NewCustomTable(columns, stored.ModRevision())
	if err != nil {
		return nil
	}
	return convertor
}
