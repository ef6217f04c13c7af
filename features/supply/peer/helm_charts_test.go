package peer

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/supply"
)

func TestAddDeployedCharts_OnlyTheCurrentChart(t *testing.T) {
	release := func(version, status string) *v1.Secret {
		var record bytes.Buffer
		z := gzip.NewWriter(&record)
		_, err := fmt.Fprintf(z, `{"chart": {"metadata": {"name": "web", "version": %q}}}`, version)
		if err := errors.Join(err, z.Close()); err != nil {
			t.Fatal(err)
		}
		return &v1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: status, Labels: map[string]string{"owner": "helm", "name": "shop", "status": status}},
			Data: map[string][]byte{"release": base64.StdEncoding.AppendEncode(nil, record.Bytes())}}
	}
	blobs, err := supply.OpenBlobStore(t.TempDir(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	catalog, needs := &supply.Catalog{Items: map[string]supply.Item{}}, supply.Needs{}
	for name, mediaType := range map[string]string{"shop.test/charts/web:1": helmConfigType, "shop.test/charts/web:2_a": helmConfigType, "shop.test/web:2_a": "image"} {
		manifest := fmt.Sprintf(`{"config": {"mediaType": %q}, "annotations": {"name": %q}}`, mediaType, name)
		catalog.Items[name] = supply.Item{Name: name, Root: digest.FromString(manifest)}
		if err := blobs.Put(catalog.Items[name].Root, strings.NewReader(manifest)); err != nil {
			t.Fatal(err)
		}
	}
	err = addDeployedCharts(t.Context(), fake.NewClientset(release("1", "superseded"), release("2+a", "deployed")), catalog, blobs, needs)
	if want := (supply.Needs{"shop.test/charts/web:2_a": "Helm release ns/shop"}); err != nil || !maps.Equal(needs, want) {
		t.Errorf("got %v and %v, want %v", needs, err, want)
	}
}
