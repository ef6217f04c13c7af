package kind

import (
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
)

// MountOptions returns the mount options of a PersistentVolume. As in kubelet, the legacy annotation takes precedence
// over the field.
func MountOptions(pv *v1.PersistentVolume) []string {
	options := pv.Spec.MountOptions
	if a, set := pv.Annotations[v1.MountOptionAnnotation]; set {
		options = strings.Split(a, ",")
	}
	var out []string
	for _, o := range options {
		if o = strings.TrimSpace(o); o != "" && !slices.Contains(out, o) {
			out = append(out, o)
		}
	}
	return out
}
