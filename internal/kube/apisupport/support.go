// Package apisupport describes the APIs and settings that a Kubernetes minor version supports.
package apisupport

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// Support lists the APIs and settings of one version. The controld package declares it in control fields, because the
// installed release cannot know which alpha APIs, feature gates and admission plugins a later one removes.
type Support struct {
	Version kubeversion.Minor
	// Served has the kinds that can be enabled. StorageOnly has the other kinds that can be read from the store.
	Served, StorageOnly Kinds
	// FeatureGates has NAME for a gate that can be set, and NAME=VALUE for one that is locked.
	FeatureGates     sets.Set[string]
	AdmissionPlugins sets.Set[string]
	// GateDependencies has the gates that a gate needs while it is on. DefaultGates has the gates that are on unless they are
	// set. Both are empty for a release that does not declare them.
	GateDependencies map[string][]string
	DefaultGates     sets.Set[string]
}

// Kinds maps an API version, such as apps/v1, to its kinds.
type Kinds map[string][]string

// Has reports whether the kind is listed.
func (k Kinds) Has(apiVersion, kind string) bool { return slices.Contains(k[apiVersion], kind) }

// Resources maps the resource of each kind to that kind.
func (k Kinds) Resources() map[schema.GroupVersionResource]string {
	resources := map[schema.GroupVersionResource]string{}
	for apiVersion, kinds := range k {
		for _, kind := range kinds {
			resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
			resources[resource] = kind
		}
	}
	return resources
}

// String returns a word of the form VERSION:KIND,KIND for each API version.
func (k Kinds) String() string {
	var words []string
	for _, apiVersion := range slices.Sorted(maps.Keys(k)) {
		words = append(words, apiVersion+":"+strings.Join(slices.Sorted(slices.Values(k[apiVersion])), ","))
	}
	return strings.Join(words, " ")
}

func parseKinds(text string) Kinds {
	k := Kinds{}
	for word := range strings.FieldsSeq(text) {
		apiVersion, kinds, _ := strings.Cut(word, ":")
		k[apiVersion] = strings.Split(kinds, ",")
	}
	return k
}

// AllowsGate reports whether a feature gate can be set to a value.
func (s Support) AllowsGate(name string, value bool) bool {
	return s.FeatureGates.HasAny(name, name+"="+strconv.FormatBool(value))
}

// UnmetDependencies describes each gate that is on with these settings, although a gate that it needs is off.
func (s Support) UnmetDependencies(settings map[string]bool) (unmet []string) {
	isOn := func(name string) bool {
		if value, set := settings[name]; set {
			return value
		}
		return s.DefaultGates.Has(name)
	}
	for _, name := range slices.Sorted(maps.Keys(s.GateDependencies)) {
		for _, needed := range s.GateDependencies[name] {
			if isOn(name) && !isOn(needed) {
				unmet = append(unmet, name+" without "+needed)
			}
		}
	}
	return unmet
}

// Fields returns the package's control fields by name. Peers of 0.2.0 read them, so their format must not change.
func (s Support) Fields() map[string]string {
	return map[string]string{
		"Tripod-Apis":              s.Served.String(),
		"Tripod-Storage-Apis":      s.StorageOnly.String(),
		"Tripod-Feature-Gates":     strings.Join(sets.List(s.FeatureGates), " "),
		"Tripod-Default-Gates":     strings.Join(sets.List(s.DefaultGates), " "),
		"Tripod-Gate-Dependencies": Kinds(s.GateDependencies).String(),
		"Tripod-Admission-Plugins": strings.Join(sets.List(s.AdmissionPlugins), " "),
	}
}

// ParseSupport reads the control fields of a controld package. Served is empty for a release that cannot emulate.
func ParseSupport(field func(name string) string) (Support, error) {
	version, err := kubeversion.Parse(field("Tripod-Kubernetes"))
	return Support{
		Version: version, Served: parseKinds(field("Tripod-Apis")), StorageOnly: parseKinds(field("Tripod-Storage-Apis")),
		FeatureGates:     sets.New(strings.Fields(field("Tripod-Feature-Gates"))...),
		DefaultGates:     sets.New(strings.Fields(field("Tripod-Default-Gates"))...),
		GateDependencies: parseKinds(field("Tripod-Gate-Dependencies")),
		AdmissionPlugins: sets.New(strings.Fields(field("Tripod-Admission-Plugins"))...),
	}, err
}
