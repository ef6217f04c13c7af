package scales

import (
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
)

// discoveryTTL is how long after a discovery request an unknown kind is assumed not to exist.
const discoveryTTL = 10 * time.Second

// expiringDiscovery is a discovery cache that expires. A REST mapper only reloads for an unknown kind if its cache is
// not fresh. client-go's cache stays fresh forever, so a CRD that is installed later would never be found.
type expiringDiscovery struct {
	discovery.CachedDiscoveryInterface
	loadedAt atomic.Pointer[time.Time]
}

// ServerGroupsAndResources records when the REST mapper last loaded discovery.
func (k *expiringDiscovery) ServerGroupsAndResources() ([]*metav1.APIGroup, []*metav1.APIResourceList, error) {
	defer func() { k.loadedAt.Store(new(time.Now())) }()
	return k.CachedDiscoveryInterface.ServerGroupsAndResources()
}

// Fresh reports whether discovery was loaded within discoveryTTL.
func (k *expiringDiscovery) Fresh() bool {
	loadedAt := k.loadedAt.Load()
	return loadedAt != nil && time.Since(*loadedAt) < discoveryTTL
}
