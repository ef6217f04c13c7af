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

	"github.com/tripod-cluster/tripod/announce/pool"
)

// definitionKey has the version of a definition.
const definitionKey = pool.Group + "/definition"

var (
	//go:embed addresspools.yaml
	poolsDefinition []byte
	//go:embed bgppeers.yaml
	peersDefinition []byte
)

// definition reads a CustomResourceDefinition.
func definition(text []byte) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(text, &u.Object); err != nil {
		panic(err) // a constant, which a test reads
	}
	return u
}

func version(definition *unstructured.Unstructured) int {
	v, _ := strconv.Atoi(definition.GetAnnotations()[definitionKey]) // without one it is older than all
	return v
}

// ensureDefinitions makes the definitions, or brings older ones up to date.
func (c *controller) ensureDefinitions(ctx context.Context) error {
	client := c.dynamic.Resource(definitions)
	for _, text := range [][]byte{poolsDefinition, peersDefinition} {
		want := definition(text)
		have, err := client.Get(ctx, want.GetName(), metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			_, err = client.Create(ctx, want, metav1.CreateOptions{})
		case err == nil && version(have) < version(want):
			want.SetResourceVersion(have.GetResourceVersion())
			_, err = client.Update(ctx, want, metav1.UpdateOptions{})
		}
		if err != nil {
			return fmt.Errorf("write the definition %s: %w", want.GetName(), err)
		}
	}
	if _, err := c.dynamic.Resource(resource).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
		return fmt.Errorf("list AddressPools: %w", err)
	}
	if _, err := c.dynamic.Resource(bgpPeers).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
		return fmt.Errorf("list BGPPeers: %w", err)
	}
	return nil
}
