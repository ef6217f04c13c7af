package status

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
)

// maxNodeStatusAge bounds how late a change shows that comes from the time alone, such as an expired certificate.
const maxNodeStatusAge = 30 * time.Second

// nodeStatusCache derives the status of a Node again only if the object has changed.
type nodeStatusCache struct {
	mu      sync.Mutex
	byName  map[string]versionedNodeStatus
	expires time.Time
}

type versionedNodeStatus struct {
	resourceVersion string
	status          peer.NodeStatus
}

func (c *nodeStatusCache) get(nodes []*corev1.Node) []peer.NodeStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); !now.Before(c.expires) {
		c.byName, c.expires = make(map[string]versionedNodeStatus, len(nodes)), now.Add(maxNodeStatusAge)
	}
	statuses := make([]peer.NodeStatus, len(nodes))
	for i, node := range nodes {
		cached, ok := c.byName[node.Name]
		if !ok || cached.resourceVersion != node.ResourceVersion {
			cached = versionedNodeStatus{node.ResourceVersion, nodeStatus(node)}
			c.byName[node.Name] = cached
		}
		statuses[i] = cached.status
	}
	return statuses
}
