package loadbalancer

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/tripod-cluster/tripod/api/pool"
)

// crdVersionAnnotation is the annotation that holds the version of a CRD.
const crdVersionAnnotation = pool.Group + "/definition"

var (
	//go:embed addresspools.yaml
	addressPoolCRDYAML []byte
	//go:embed bgppeers.yaml
	bgpPeerCRDYAML []byte
)

// definition parses a CustomResourceDefinition.
func definition(text []byte) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(text, &u.Object); err != nil {
		panic(err) // the YAML is embedded, and a test parses it
	}
	return u
}

func crdVersion(definition *unstructured.Unstructured) int {
	v, _ := strconv.Atoi(definition.GetAnnotations()[crdVersionAnnotation]) // a missing annotation counts as the oldest version
	return v
}

// ensureCRDs creates the CRDs, or updates older versions of them.
func (c *controller) ensureCRDs(ctx context.Context) error {
	client := c.dynamic.Resource(crdsGVR)
	for _, text := range [][]byte{addressPoolCRDYAML, bgpPeerCRDYAML} {
		want := definition(text)
		have, err := client.Get(ctx, want.GetName(), metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			_, err = client.Create(ctx, want, metav1.CreateOptions{})
		case err == nil && crdVersion(have) < crdVersion(want):
			want.SetResourceVersion(have.GetResourceVersion())
			_, err = client.Update(ctx, want, metav1.UpdateOptions{})
		}
		if err != nil {
			return fmt.Errorf("install the CRD %s: %w", want.GetName(), err)
		}
	}
	if _, err := c.dynamic.Resource(addressPoolsGVR).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
		return fmt.Errorf("list AddressPools: %w", err)
	}
	if _, err := c.dynamic.Resource(bgpPeersGVR).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
		return fmt.Errorf("list BGPPeers: %w", err)
	}
	return nil
}
