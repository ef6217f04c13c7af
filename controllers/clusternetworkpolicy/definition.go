package clusternetworkpolicy

import (
	"context"
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
)

// DefinitionName is the name of the ClusterNetworkPolicy CRD.
const DefinitionName = "clusternetworkpolicies.policy.networking.k8s.io"

const (
	// crdSchemaVersion increases with every schema change in definition.yaml, so that peers of different releases do not
	// overwrite each other's CRD.
	crdSchemaVersion           = 1
	crdSchemaVersionAnnotation = "network.tripod.dev/definition"
	// upstreamBundleVersionAnnotation is the annotation on upstream's CRDs. When upstream's CRD is applied over ours, it has both
	// annotations.
	upstreamBundleVersionAnnotation = "policy.networking.k8s.io/bundle-version"
)

//go:embed definition.yaml
var definitionYAML []byte

func embeddedCRD() *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal(definitionYAML, &u.Object); err != nil {
		panic(err) // the YAML is embedded, and a test parses it
	}
	annotations := u.GetAnnotations()
	annotations[crdSchemaVersionAnnotation] = strconv.Itoa(crdSchemaVersion)
	u.SetAnnotations(annotations)
	return u
}

// ensureCRD creates the CRD, or updates an older one that this controller installed.
func (c *controller) ensureCRD(ctx context.Context) error {
	want, client := embeddedCRD(), c.client.Resource(kube.Definitions)
	have, err := client.Get(ctx, want.GetName(), metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		have, err = client.Create(ctx, want, metav1.CreateOptions{})
	case err == nil && isOwnOutdatedCRD(have.GetAnnotations()):
		want.SetResourceVersion(have.GetResourceVersion())
		have, err = client.Update(ctx, want, metav1.UpdateOptions{})
	}
	if err == nil && releaseManagedFields(have) {
		_, err = client.Update(ctx, have, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("install the ClusterNetworkPolicy CRD: %w", err)
	}
	return nil
}

// releaseManagedFields gives up our ownership of all fields but our annotation, and reports whether it changed u. Server-side
// apply of another version of the definition, such as the one in Calico's manifest, then meets no conflict.
func releaseManagedFields(u *unstructured.Unstructured) (changed bool) {
	const annotation = `"f:` + crdSchemaVersionAnnotation + `"`
	entries := u.GetManagedFields()
	for i, e := range entries {
		if e.FieldsV1 == nil || e.Operation != metav1.ManagedFieldsOperationUpdate {
			continue
		}
		if fields := e.FieldsV1.GetRawString(); strings.Contains(fields, annotation) && strings.Contains(fields, `"f:spec"`) {
			entries[i].FieldsV1, changed = metav1.NewFieldsV1(`{"f:metadata":{"f:annotations":{`+annotation+`:{}}}}`), true
		}
	}
	if changed {
		u.SetManagedFields(entries)
	}
	return changed
}

// Replaces reports whether a request to create the CRD may replace the stored one: upstream's CRD, as add-ons ship it,
// replaces the one that this controller installed.
func Replaces(stored, created metav1.Object) bool {
	have := stored.GetAnnotations()
	return have[crdSchemaVersionAnnotation] != "" && have[upstreamBundleVersionAnnotation] == "" && created.GetAnnotations()[upstreamBundleVersionAnnotation] != ""
}

func isOwnOutdatedCRD(annotations map[string]string) bool {
	version, err := strconv.Atoi(annotations[crdSchemaVersionAnnotation])
	return err == nil && version < crdSchemaVersion && annotations[upstreamBundleVersionAnnotation] == ""
}
