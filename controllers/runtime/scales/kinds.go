package scales

import (
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"
)

// knownFor is how long after a reading of discovery a kind that it lacks counts as not there.
const knownFor = 10 * time.Second

// kinds is a cache of discovery that grows old. A mapper reads again for a kind that it lacks only if its cache is not
// fresh, and client-go's is so for ever: no definition that came later would be found.
type kinds struct {
	discovery.CachedDiscoveryInterface
	read atomic.Pointer[time.Time]
}

// ServerGroupsAndResources is what a mapper reads.
func (k *kinds) ServerGroupsAndResources() ([]*metav1.APIGroup, []*metav1.APIResourceList, error) {
	defer func() { k.read.Store(new(time.Now())) }()
	return k.CachedDiscoveryInterface.ServerGroupsAndResources()
}

// Fresh says whether to read again would be in vain.
func (k *kinds) Fresh() bool {
	read := k.read.Load()
	return read != nil && time.Since(*read) < knownFor
}
