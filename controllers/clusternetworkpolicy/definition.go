package clusternetworkpolicy

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/tripod-cluster/tripod/netpolicy/kube"
)

const (
	// definitionVersion grows with each change of definition.yaml, so that peers of two releases do not undo each other's.
	definitionVersion = 1
	definitionKey     = "network.tripod.dev/definition"
	// bundleKey marks upstream's definitions. One that is applied over ours leaves our mark beside it.
	bundleKey = "policy.networking.k8s.io/bundle-version"
)

//go:embed definition.yaml
var definitionYAML []byte

func definition() *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(definitionYAML, &u.Object); err != nil {
		panic(err) // a constant, which a test reads
	}
	marks := u.GetAnnotations()
	marks[definitionKey] = strconv.Itoa(definitionVersion)
	u.SetAnnotations(marks)
	return u
}

// ensureDefinition makes the definition, or brings an older one of ours up to date.
func (c *controller) ensureDefinition(ctx context.Context) error {
	want, client := definition(), c.client.Resource(kube.Definitions)
	have, err := client.Get(ctx, want.GetName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = client.Create(ctx, want, metav1.CreateOptions{})
	case err == nil && outdated(have.GetAnnotations()):
		want.SetResourceVersion(have.GetResourceVersion())
		_, err = client.Update(ctx, want, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("definition of ClusterNetworkPolicies: %w", err)
	}
	return nil
}

func outdated(marks map[string]string) bool {
	version, err := strconv.Atoi(marks[definitionKey])
	return err == nil && version < definitionVersion && marks[bundleKey] == ""
}
