package node

import (
	"strings"

	kubeletapis "k8s.io/kubelet/pkg/apis"
)

// MayLabel reports whether a node may set the label on itself. The NodeRestriction admission plugin allows only a few
// kubernetes.io and k8s.io labels.
func MayLabel(key string) bool {
	domain, _, ok := strings.Cut(key, "/")
	if !ok {
		return true
	}
	for _, d := range []string{"kubernetes.io", "k8s.io"} {
		if domain == d || strings.HasSuffix(domain, "."+d) {
			return kubeletapis.IsKubeletLabel(key)
		}
	}
	return true
}
