package podsecurity

import (
	"fmt"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

const (
	// EnforceLabel has the level that a namespace enforces. The value Privileged exempts the namespace.
	EnforceLabel = api.EnforceLevelLabel
	Privileged   = string(api.LevelPrivileged)
	// ReasonAnnotation names the workload for which an upgrade, a restore or an import has exempted a namespace.
	ReasonAnnotation = "tripod.dev/pod-security-reason"
)

// IsExempt reports whether a namespace's label allows every pod.
func IsExempt(namespace metav1.Object) bool { return namespace.GetLabels()[EnforceLabel] == Privileged }

// ExemptCommand returns the command that exempts a namespace.
func ExemptCommand(namespace string) string {
	return fmt.Sprintf("kubectl label --overwrite namespace %s %s=%s", namespace, EnforceLabel, Privileged)
}

// newestCheck is the last version in which a check has changed. Later versions equal the latest one.
var newestCheck = sync.OnceValue(func() api.Version {
	newest := api.MajorMinorVersion(1, 0)
	for _, check := range policy.DefaultChecks() {
		for _, v := range check.Versions {
			if newest.Older(v.MinimumVersion) {
				newest = v.MinimumVersion
			}
		}
	}
	return newest
})

// IsWeaker reports whether a policy has a lower level than another one, or an older version that lacks some checks.
func IsWeaker(p, other api.LevelVersion) bool {
	if other.Level == api.LevelPrivileged {
		return false
	}
	return api.CompareLevels(p.Level, other.Level) < 0 || p.Older(other.Version) && p.Older(newestCheck())
}
