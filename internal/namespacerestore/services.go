package namespacerestore

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// dropUnavailableAddresses removes the cluster IPs and node ports that the API has rejected from the Service to create,
// so that new ones are allocated. It reports whether it has removed any.
func (s *Step) dropUnavailableAddresses(rejectedFields []string) (dropped bool) {
	drop := func(from map[string]any, what string, keys ...string) {
		if old := from[keys[0]]; old != nil && old != corev1.ClusterIPNone {
			deleteKeys(from, keys...)
			s.warn(fmt.Sprintf("its %s %v is no longer available, so it has a new one", what, old))
			dropped = true
		}
	}
	spec := section(s.toCreate, "spec")
	for _, path := range rejectedFields {
		switch {
		case strings.HasPrefix(path, "spec.clusterIP"):
			drop(spec, "cluster IP", "clusterIP", "clusterIPs")
		case path == healthCheckPortField:
			drop(spec, "health check node port", "healthCheckNodePort")
		}
		for i, port := range items(s.toCreate, "spec", "ports") {
			if path == fmt.Sprintf("spec.ports[%d].nodePort", i) {
				drop(port, "node port", "nodePort")
			}
		}
	}
	return dropped
}

const healthCheckPortField = "spec.healthCheckNodePort"

// rejectedServiceFields returns the fields that made the creation of a Service fail. Kubernetes reports a health check
// node port that is in use as an internal error, which names no field.
func rejectedServiceFields(err error) []string {
	if err != nil && strings.Contains(err.Error(), "failed to allocate requested HealthCheck NodePort") {
		return []string{healthCheckPortField}
	}
	return invalidFields(err)
}
