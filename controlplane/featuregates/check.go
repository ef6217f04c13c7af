// Package featuregates records what each of Kubernetes' feature gates does in Tripod, and finds the settings that
// Tripod would not follow. Only controld has feature gates.
package featuregates

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
)

// Check returns an error for each setting that Tripod would not follow. It skips unknown gates, which the API server
// refuses. support provides the defaults and the dependencies of the gates.
func Check(settings map[string]bool, support apisupport.Support) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if reason := refusal(name, settings, support); reason != "" {
			errs = append(errs, fmt.Errorf("featureGates: %s=%t %s: remove that entry, and write `featureGates: {}` if it is the only one", name, settings[name], reason))
		}
	}
	return errors.Join(errs...)
}

// refusal returns why Tripod would not follow the setting of a gate, or "".
func refusal(name string, settings map[string]bool, support apisupport.Support) string {
	enabled := settings[name]
	isDefault := enabled == support.DefaultGates.Has(name)
	// Upstream requires a gate to be turned off together with the gates that it needs.
	followsDependency := !enabled && slices.ContainsFunc(support.GateDependencies[name], func(needed string) bool {
		value, isSet := settings[needed]
		return isSet && !value
	})
	switch verdict := Verdicts[name]; {
	case name == "AllAlpha" && enabled, name == "AllBeta":
		return "also switches gates that Tripod does not support, so each gate must be set by name"
	case verdict == Missing && enabled:
		return "asks for a feature that Tripod does not implement"
	case verdict == AlwaysOn && !enabled && !isDefault:
		return "asks to turn off a feature that is always on in Tripod"
	case verdict == NotApplicable && !isDefault && !followsDependency:
		return "has no effect, because Tripod does not contain the code that reads this gate"
	}
	return ""
}
