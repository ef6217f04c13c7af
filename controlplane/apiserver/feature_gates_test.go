package apiserver

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/controlplane/featuregates"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func TestFeatureGates_AllHaveVerdicts(t *testing.T) {
	upstream, judged := sets.New[string](), sets.KeySet(featuregates.Verdicts)
	for gate := range Support(kubeversion.Built).FeatureGates {
		name, _, _ := strings.Cut(gate, "=")
		upstream.Insert(name)
	}
	upstream.Delete("AllAlpha", "AllBeta")
	if added := upstream.Difference(judged); added.Len() > 0 {
		t.Errorf("add these gates to featuregates.Verdicts: %v", sets.List(added))
	}
	if removed := judged.Difference(upstream); removed.Len() > 0 {
		t.Errorf("remove these gates from featuregates.Verdicts: %v", sets.List(removed))
	}
}

// No check of the settings notices a missing feature that a new Kubernetes version turns on by default.
func TestFeatureGates_MissingDefaultsAreKnown(t *testing.T) {
	want := []string{
		"ComponentFlagz",
		"ExtendWebSocketsToKubelet",
		"KubeletInUserNamespace",
		"KubeletTracing",
		"NominatedNodeNameForExpectation",
		"PodsAPI",
		"UnknownVersionInteroperabilityProxy",
	}
	got := slices.DeleteFunc(sets.List(Support(kubeversion.Built).DefaultGates), func(name string) bool {
		return featuregates.Verdicts[name] != featuregates.Missing
	})
	if !slices.Equal(got, want) {
		t.Errorf("got the missing gates %v that are on by default, want %v: implement a new one, or list it here", got, want)
	}
}

// A verdict must not offer a setting that is possible only together with a refused one.
func TestFeatureGates_SupportedSettingsAgreeWithDependencies(t *testing.T) {
	support := Support(kubeversion.Built)
	for _, name := range slices.Sorted(maps.Keys(featuregates.Verdicts)) {
		enabled := !support.DefaultGates.Has(name)
		settings := map[string]bool{name: enabled}
		if !support.AllowsGate(name, enabled) || featuregates.Check(settings, support) != nil {
			continue
		}
		for size := 0; size < len(settings); {
			size = len(settings)
			for _, unmet := range support.UnmetDependencies(settings) {
				dependent, needed, _ := strings.Cut(unmet, " without ")
				if enabled {
					settings[needed] = true
				} else {
					settings[dependent] = false
				}
			}
		}
		if err := featuregates.Check(settings, support); err != nil {
			t.Errorf("%s=%t is supported, but needs settings that are refused: %v", name, enabled, err)
		}
	}
}
