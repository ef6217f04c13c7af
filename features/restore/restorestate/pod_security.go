package restorestate

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podsecurity "k8s.io/pod-security-admission/api"
)

// podSecurityLevels is ordered by strictness. Without a label, a namespace has the default level, which is baseline,
// or privileged in an earlier release.
var podSecurityLevels = []string{string(podsecurity.LevelPrivileged), "", string(podsecurity.LevelBaseline), string(podsecurity.LevelRestricted)}

// keepStricterPodSecurity gives a namespace the Pod Security level and version of latest, in each mode in which those are
// stricter. It describes the changes. addsBaseline is that of KeepRevocations.
func keepStricterPodSecurity(namespace, latest *corev1.Namespace, addsBaseline bool) (kept []string) {
	for _, level := range []string{podsecurity.EnforceLevelLabel, podsecurity.AuditLevelLabel, podsecurity.WarnLevelLabel} {
		version := level + "-version"
		order := slices.Index(podSecurityLevels, latest.Labels[level]) - slices.Index(podSecurityLevels, namespace.Labels[level])
		if addsBaseline && namespace.Labels[level] == "" && latest.Labels[level] != "" {
			order = 1 // The namespace was privileged in the snapshot.
		}
		if order < 0 || order == 0 && !isOlderPolicy(namespace.Labels[version], latest.Labels[version]) {
			continue
		}
		for _, label := range []string{level, version} {
			switch value := latest.Labels[label]; value {
			case namespace.Labels[label]:
			case "":
				delete(namespace.Labels, label)
				kept = append(kept, "no "+label)
			default:
				metav1.SetMetaDataLabel(&namespace.ObjectMeta, label, value)
				kept = append(kept, label+"="+value)
			}
		}
	}
	return kept
}

// isOlderPolicy compares two version labels. One that is missing or invalid means the latest version.
func isOlderPolicy(version, other string) bool {
	a, _ := podsecurity.ParseVersion(cmp.Or(version, podsecurity.VersionLatest))
	b, _ := podsecurity.ParseVersion(cmp.Or(other, podsecurity.VersionLatest))
	return a.Older(b)
}
