package nodeagent

import (
	"maps"
	"time"

	v1 "k8s.io/api/core/v1"
)

const (
	// rootCAConfigMap has the same content in every namespace, and nearly every pod mounts it. Refreshing each copy
	// separately would be most of the requests of an idle cluster.
	rootCAConfigMap = "kube-root-ca.crt"
	// rootCASampleTTL is the shortest time for which one fetched copy confirms the cached copies that are equal to it.
	rootCASampleTTL = 30 * time.Second
	// rootCAMaxAge bounds how long a change of only one copy goes unnoticed. It grows in proportion to the TTL.
	rootCAMaxAge = 30 * time.Minute
)

// rootCASample is the copy of the root CA ConfigMap that was fetched last, from any namespace.
type rootCASample struct {
	data      map[string]string
	fetched   time.Time
	ttl       time.Duration
	namespace string
	// repeated is true if the previous sample came from the same namespace. It then confirms no other namespace, because a
	// copy that the controller cannot update would otherwise hide a new CA.
	repeated bool
}

// record notes a fetched object if it is the root CA ConfigMap. pollInterval may be nil.
func (s *rootCASample) record(fetched object, pollInterval func() time.Duration) {
	if c, ok := fetched.value.(*v1.ConfigMap); ok && c.Name == rootCAConfigMap {
		ttl := rootCASampleTTL
		if pollInterval != nil {
			ttl = max(ttl, pollInterval())
		}
		*s = rootCASample{c.Data, fetched.at, ttl, c.Namespace, c.Namespace == s.namespace}
	}
}

// confirms reports whether a cached object is a copy of the root CA ConfigMap that need not be fetched again.
func (s rootCASample) confirms(cached object) bool {
	c, ok := cached.value.(*v1.ConfigMap)
	return ok && c.Name == rootCAConfigMap && (!s.repeated || c.Namespace == s.namespace) &&
		time.Since(s.fetched) < s.ttl && time.Since(cached.at) < rootCAMaxAge/rootCASampleTTL*s.ttl && maps.Equal(c.Data, s.data)
}
