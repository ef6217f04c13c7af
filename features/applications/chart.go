package applications

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	utiljson "k8s.io/apimachinery/pkg/util/json"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

// A Chart is written as one document of this kind, which no API server serves. A controld that does not know charts
// therefore fails and changes nothing; it cannot mistake a delete hook for an object to apply.
const (
	chartAPIVersion = "packages.tripod.dev/v1"
	chartKind       = "RenderedChart"
)

// DefaultHookTimeout is how long a hook may run unless its Chart says otherwise. It is Helm's default.
const DefaultHookTimeout = 5 * time.Minute

// Rendering says whether a chart's templates saw .Release.IsInstall or .Release.IsUpgrade.
type Rendering string

// The two renderings of a chart.
const (
	ForInstall Rendering = "install"
	ForUpgrade Rendering = "upgrade"
)

// Chart is a Helm chart, rendered for an installation and for an upgrade.
type Chart struct {
	// Release and Namespace identify the Helm release.
	Release   string `json:"release"`
	Namespace string `json:"namespace"`
	// CRDs are the contents of crds/. They are created if they are absent, and never changed or deleted.
	CRDs    []*unstructured.Unstructured `json:"crds,omitempty"`
	Objects []ChartObject                `json:"objects,omitempty"`
	// HookTimeout limits each hook. Zero means DefaultHookTimeout.
	HookTimeout metav1.Duration `json:"hookTimeout,omitzero"`
	// UpgradeError is why the chart could not be rendered for an upgrade. If it is set, an upgrade to this chart fails.
	UpgradeError string `json:"upgradeError,omitempty"`
	// Generated has the random passwords and keys in Objects. The values that the cluster already has take their place. If
	// it is nil, as in a package from an earlier release, they are inferred from the differences between the renderings.
	Generated [][]byte `json:"generated,omitzero"`
	// Calls has the calls of template functions that a site repeats to get its own values for a rendering. If it is nil, as
	// in a package from an earlier release, they are inferred from the form of the values.
	Calls map[Rendering][]generatedvalues.Call `json:"calls,omitzero"`
}

// ChartObject is an object from a chart's templates.
type ChartObject struct {
	// Only is the rendering that has the object in this form. It is empty if both have.
	Only Rendering `json:"only,omitempty"`
	// Hook is nil for an ordinary object.
	Hook   *Hook                      `json:"hook,omitempty"`
	Object *unstructured.Unstructured `json:"object"`
}

// Hook has the values of an object's helm.sh/hook annotations.
type Hook struct {
	Events []string `json:"events"` // such as "pre-install"
	Weight int      `json:"weight,omitempty"`
	// DeletePolicies has any of before-hook-creation, hook-succeeded and hook-failed. None means before-hook-creation.
	DeletePolicies []string `json:"deletePolicies,omitempty"`
}

// Document returns the chart as one object for Format.
func (c Chart) Document() (*unstructured.Unstructured, error) {
	text, err := json.Marshal(map[string]any{"apiVersion": chartAPIVersion, "kind": chartKind, "metadata": map[string]any{"name": c.Release}, "spec": c})
	if err != nil {
		return nil, err
	}
	document := &unstructured.Unstructured{}
	return document, document.UnmarshalJSON(text)
}

// AllObjects parses an application's manifests and returns every object that can reach the cluster. For a chart, these
// are its CRDs, and the objects and hooks of both renderings.
func AllObjects(manifests []byte) ([]*unstructured.Unstructured, error) {
	documents, err := Parse(manifests)
	if err != nil {
		return nil, err
	}
	chart, err := decodeRenderedChart(documents)
	if err != nil {
		return nil, err
	}
	objects := chart.CRDs
	for _, o := range chart.Objects {
		objects = append(objects, o.Object)
	}
	return objects, nil
}

// decodeRenderedChart returns an application's objects as a Chart. Objects outside of a chart's document are ordinary objects.
func decodeRenderedChart(objects []*unstructured.Unstructured) (*Chart, error) {
	var chart *Chart
	var plain []ChartObject
	for _, o := range objects {
		if o.GetAPIVersion() != chartAPIVersion || o.GetKind() != chartKind {
			plain = append(plain, ChartObject{Object: o})
			continue
		}
		if chart != nil {
			return nil, errors.New("it has two charts: make each an application of its own")
		}
		chart = &Chart{}
		spec, err := json.Marshal(o.Object["spec"])
		if err == nil {
			err = utiljson.Unmarshal(spec, chart)
		}
		if err == nil && (chart.Release == "" || slices.Contains(chart.CRDs, nil) || slices.ContainsFunc(chart.Objects, func(o ChartObject) bool { return o.Object == nil })) {
			err = errors.New("it is incomplete")
		}
		if err != nil {
			return nil, fmt.Errorf("chart %s: %w: install its package again", o.GetName(), err)
		}
	}
	chart = cmp.Or(chart, &Chart{})
	if chart.UpgradeError == needsGeneratedValues {
		chart.UpgradeError = ""
	}
	chart.Objects = append(chart.Objects, plain...)
	return chart, nil
}

// objects returns the ordinary objects of a rendering, in the order in which they are applied.
func (c *Chart) objects(rendering Rendering) (objects []*unstructured.Unstructured) {
	for _, o := range c.Objects {
		if o.Hook != nil || o.Only != "" && o.Only != rendering {
			continue
		}
		// Each file of a directory may begin with the Namespace. A bare copy would remove the labels of an earlier one.
		ref := refOf(o.Object)
		bare := isNamespace(ref) && len(o.Object.GetLabels())+len(o.Object.GetAnnotations()) == 0
		if !bare || !slices.ContainsFunc(objects, func(other *unstructured.Unstructured) bool { return refOf(other) == ref }) {
			objects = append(objects, o.Object)
		}
	}
	slices.SortStableFunc(objects, func(a, b *unstructured.Unstructured) int {
		return cmp.Compare(kindApplyOrder(a.GetKind()), kindApplyOrder(b.GetKind()))
	})
	return objects
}

// kindApplyOrder orders kinds: first those that others need, then those that others refer to, then the rest, and last those that
// intercept API requests.
func kindApplyOrder(kind string) int {
	switch kind {
	case "Namespace", "CustomResourceDefinition":
		return -2
	case "PriorityClass", "StorageClass", "ServiceAccount", "Secret", "ConfigMap", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding",
		"Service", "NetworkPolicy", "LimitRange", "ResourceQuota":
		return -1
	case "APIService", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration":
		return 1
	}
	return 0
}

// hooksForEvent returns the hooks of an event in Helm's order: by weight, then by name, and then as the chart has them.
func (c *Chart) hooksForEvent(rendering Rendering, event string) (hooks []ChartObject) {
	for _, o := range c.Objects {
		if o.Hook != nil && (o.Only == "" || o.Only == rendering) && slices.Contains(o.Hook.Events, event) {
			hooks = append(hooks, o)
		}
	}
	slices.SortStableFunc(hooks, func(a, b ChartObject) int {
		return cmp.Or(cmp.Compare(a.Hook.Weight, b.Hook.Weight), cmp.Compare(a.Object.GetName(), b.Object.GetName()))
	})
	return hooks
}

func (c *Chart) hasDeleteHooks() bool {
	return slices.ContainsFunc(c.Objects, func(o ChartObject) bool {
		return o.Hook != nil && (slices.Contains(o.Hook.Events, "pre-delete") || slices.Contains(o.Hook.Events, "post-delete"))
	})
}

// content is the parsed manifests of a record.
type content struct {
	chart  *Chart
	digest string
}

func readContent(compressed []byte) (content, error) {
	if len(compressed) == 0 {
		return content{chart: &Chart{}}, nil
	}
	text, err := decompress(compressed, 4*maxManifestSize)
	if err != nil {
		return content{}, err
	}
	objects, err := Parse(text)
	if err != nil {
		return content{}, err
	}
	chart, err := decodeRenderedChart(objects)
	return content{chart: chart, digest: digestOf(text)}, err
}
