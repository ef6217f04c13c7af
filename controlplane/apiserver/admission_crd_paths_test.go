package apiserver

import (
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/admission"
)

func TestValidate_RejectsOnlyNewPathsWithRange(t *testing.T) {
	validate := func(crd, old runtime.Object) error {
		attributes := admission.NewAttributesRecord(crd, old, schema.GroupVersionKind{}, "", "crd", schema.GroupVersionResource{}, "", admission.Update, nil, false, nil)
		return crdPathValidator{}.Validate(t.Context(), attributes, nil)
	}
	for path, wantRejected := range map[string]bool{
		`.spec.range`: false,
		`.status.conditions[?(@.type=="range")].status`: false,
		`.items[?(@.ready)].name`:                       false,
		`.items[0,1].name`:                              false,
		`.items[`:                                       false,
		`.items[*] range`:                               true,
		`.kind}{range .items[*]}{.name}{end`:            true,
		`.items[?(range @.a==1)]`:                       true,
		`.items['a','b range']`:                         true,
	} {
		columns := []apiextensions.CustomResourceColumnDefinition{{JSONPath: path}}
		fields := []apiextensions.SelectableField{{JSONPath: path}}
		for place, spec := range map[string]apiextensions.CustomResourceDefinitionSpec{
			"a shared column":    {AdditionalPrinterColumns: columns},
			"a shared field":     {SelectableFields: fields},
			"a version's column": {Versions: []apiextensions.CustomResourceDefinitionVersion{{}, {AdditionalPrinterColumns: columns}}},
			"a version's field":  {Versions: []apiextensions.CustomResourceDefinitionVersion{{SelectableFields: fields}}},
		} {
			crd := &apiextensions.CustomResourceDefinition{Spec: spec}
			if err := validate(crd, nil); apierrors.IsForbidden(err) != wantRejected {
				t.Errorf("%s as %s: got %v, want rejected=%v", path, place, err, wantRejected)
			}
			if err := validate(crd, crd); err != nil {
				t.Errorf("%s as %s, unchanged: got %v, want no error", path, place, err)
			}
		}
	}
}
