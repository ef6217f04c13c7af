package peer

import (
	"bytes"
	"compress/gzip"
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply"
)

func TestAddNeeds_IncludesApplicationPackage(t *testing.T) {
	var manifests bytes.Buffer
	z := gzip.NewWriter(&manifests)
	_, err := z.Write(applications.WithVersion([]byte("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}"), "1.0"))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	record := &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: "application-shop"}, Type: "tripod.dev/application",
		Data: map[string][]byte{"record": []byte(`{"stamp":"a"}`), "manifests": manifests.Bytes()}}
	records, err := applications.List(t.Context(), fake.NewClientset(record).CoreV1())
	if err != nil {
		t.Fatal(err)
	}
	needs := supply.Needs{}
	err = addNeeds(records, needs)
	if got, want := needs["shop_1.0"], "application shop"; got != want || err != nil {
		t.Errorf("got %v and %v, want shop_1.0 to be needed by %s", needs, err, want)
	}
}
