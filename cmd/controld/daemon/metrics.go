package daemon

import (
	"k8s.io/component-base/metrics/legacyregistry"
	_ "k8s.io/component-base/metrics/prometheus/version" // registers kubernetes_build_info

	"github.com/tripod-cluster/tripod/internal/kube/clientmetrics"
)

// client-go keeps its metric hooks in unsynchronized variables, so they are set before any goroutine starts.
func init() { legacyregistry.RawMustRegister(clientmetrics.Install()...) }
