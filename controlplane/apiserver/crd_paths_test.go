package apiserver_test

import (
	"strings"
	"testing"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCRDPaths_RangeIsRejectedBeforeHardening(t *testing.T) {
	client, err := apiextensions.NewForConfig(start(t).as(t, "admin", "system:masters"))
	if err != nil {
		t.Fatal(err)
	}
	crd := parsed[apiextensionsv1.CustomResourceDefinition](t, `
metadata: {name: widgets.paths.example.com}
spec:
  group: paths.example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object}}
    additionalPrinterColumns: [{name: Value, type: string, jsonPath: ".spec.items[*] range"}]`)
	_, err = client.ApiextensionsV1().CustomResourceDefinitions().Create(testContext(t), crd, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil || !strings.Contains(err.Error(), "uses range") {
		t.Errorf("got %v, want the path rejected", err)
	}
}
