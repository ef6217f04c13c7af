package nodeagent

import (
	"time"

	v1 "k8s.io/api/core/v1"
)

const (
	// rootCAConfigMap has the same content in every namespace, and nearly every pod mounts it. Refreshing each copy
	// separately would be most of the requests of an idle cluster.
	rootCAConfigMap = "kube-root-ca.crt"
	// rootCAMaxAge bounds how long a change of only one copy goes unnoticed, unless RootCAPollInterval is longer.
	rootCAMaxAge = 30 * time.Minute
)

// isCurrentRootCA reports whether a cached object is a copy of the root CA ConfigMap that need not be fetched again.
func (c *Config) isCurrentRootCA(cached object) bool {
	configMap, ok := cached.value.(*v1.ConfigMap)
	if !ok || configMap.Name != rootCAConfigMap {
		return false
	}
	var maxAge time.Duration
	if c.RootCA != nil {
		if bundle := c.RootCA(); bundle == "" || configMap.Data[v1.ServiceAccountRootCAKey] != bundle {
			return false
		}
		maxAge = rootCAMaxAge
	}
	age := time.Since(cached.at)
	return age < maxAge || c.RootCAPollInterval != nil && age < c.RootCAPollInterval()
}
