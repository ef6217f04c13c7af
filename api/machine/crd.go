package machine

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/yaml"
)

//go:embed machines.yaml
var crdYAML []byte

// InstallCRD creates the CRD of Machines, or replaces an older version of it.
func (c Client) InstallCRD(ctx context.Context) error {
	wanted := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(crdYAML, &wanted.Object); err != nil {
		return fmt.Errorf("parse the Machine CRD: %w", err)
	}
	crds := c.Dynamic.Resource(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"})
	installed, err := crds.Get(ctx, wanted.GetName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = crds.Create(ctx, wanted, metav1.CreateOptions{FieldValidation: metav1.FieldValidationStrict})
	case err == nil && crdVersion(installed) < crdVersion(wanted):
		wanted.SetResourceVersion(installed.GetResourceVersion())
		_, err = crds.Update(ctx, wanted, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("install the CRD %s: %w", wanted.GetName(), err)
	}
	return nil
}

func crdVersion(crd *unstructured.Unstructured) int {
	version, _ := strconv.Atoi(crd.GetAnnotations()[Group+"/definition"]) // A missing annotation counts as the oldest version.
	return version
}
