package storespace

import (
	"bytes"
	"context"
	"fmt"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/store"
)

const (
	crdGroup, crdResource = "apiextensions.k8s.io", "customresourcedefinitions"
	crdKey                = "/registry/" + crdGroup + "/" + crdResource

	// crdBaseCost covers a CRD's handlers, OpenAPI paths and informers.
	crdBaseCost = 256 << 10
	// crdByteCost covers about six revisions in the history and the Raft log, their decoded copies, lists and OpenAPI documents.
	crdByteCost = 20
	// crdFieldCost covers a struct of about 500 bytes in each decoded copy, structural schema, validator and OpenAPI model.
	crdFieldCost = 4 << 10
)

// crdCost estimates the peak memory of a CRD in bytes. CRDs are stored as JSON, with one object for each schema field.
func crdCost(value []byte) int64 {
	return crdBaseCost + crdByteCost*int64(len(value)) + crdFieldCost*int64(bytes.Count(value, []byte("{")))
}

// crdCosts caches the costs of the stored CRDs.
type crdCosts struct {
	mu    sync.Mutex
	byKey map[string]revisionCost
}

type revisionCost struct {
	revision, bytes int64
	isTerminating   bool
}

// refresh returns the total cost. The caller holds mu.
func (c *crdCosts) refresh(s *store.Store) (total int64, err error) {
	current := make(map[string]revisionCost, len(c.byKey))
	err = s.Scan([]byte(crdKey+"/"), []byte(crdKey+"0"), 0, func(v *store.Version) bool {
		cost := c.byKey[v.Key()]
		if cost.revision != v.ModRevision() {
			value := v.Value()
			cost = revisionCost{revision: v.ModRevision(), bytes: crdCost(value), isTerminating: bytes.Contains(value, []byte(`"deletionTimestamp":"`))}
		}
		current[v.Key()] = cost
		total += cost.bytes
		return true
	})
	c.byKey = current
	return total, err
}

// crdWarnings reports CRDs that were stored under a higher limit, for example before a restore on smaller hosts. The heap
// does not show their cost until they are used.
func (m *MemoryMonitor) crdWarnings(u usage) []health.Warning {
	unserved := ""
	if count := len(m.unservedCRDs()); count > 0 {
		unserved = fmt.Sprintf(", so peer %s does not serve the %d largest", m.Name, count)
	}
	m.crds.mu.Lock()
	defer m.crds.mu.Unlock()
	total, err := m.crds.refresh(m.Store)
	if err != nil || total <= u.memoryLimit() {
		return nil
	}
	return []health.Warning{health.Newf(health.PeerMemoryLow, u.smallestPeer,
		"the stored CRDs may need up to %d MiB, and the limit is %d MiB, half of the memory of peer %s%s: "+
			"give the peers more memory, or delete unused CRDs one at a time", total>>20, u.memoryLimit()>>20, u.smallestPeer, unserved)}
}

// definesCRD reports whether a client's request can create a CRD or change its schema.
func definesCRD(ctx context.Context, info *request.RequestInfo) bool {
	who, hasUser := request.UserFrom(ctx)
	return info.APIGroup == crdGroup && info.Resource == crdResource && info.Subresource == "" &&
		info.Verb != "delete" && info.Verb != "deletecollection" && hasUser && who.GetName() != user.APIServerUser
}

// proposeCRD keeps the estimated cost of all CRDs within the memory limit. The heap shows that cost too late: the API
// server builds a CRD's schemas and storage on first use, which may be its deletion, and then rewrites it several times.
func (p kubernetesProposer) proposeCRD(ctx context.Context, info *request.RequestInfo, r *pb.InternalRaftRequest) (store.Result, error) {
	u, s, costs := p.guard.Memory.usage(), p.guard.Memory.Store, &p.guard.crds
	costs.mu.Lock() // It is held during the write, so that concurrent requests cannot claim the same memory.
	defer costs.mu.Unlock()
	total, err := costs.refresh(s)
	if err != nil {
		return store.Result{}, err
	}
	var growth int64
	for _, put := range putsOf(r.Put, r.Txn) {
		growth += crdCost(put.Value) - costs.byKey[string(put.Key)].bytes
	}
	// Small changes, such as a new CA bundle, succeed even beyond the limit.
	if growth < crdBaseCost || u.Capacity == 0 || total+growth <= u.memoryLimit() || conflicts(s, r.Txn) {
		return p.Proposer.Propose(ctx, r)
	}
	return store.Result{Err: apierrors.NewForbidden(groupResource(info), info.Name, fmt.Errorf(
		"the control plane is short of memory for CRDs (they would need up to %d MiB, and the limit is %d MiB, half of the memory of peer %s): "+
			"delete unused CRDs, or give the peers more memory", (total+growth)>>20, u.memoryLimit()>>20, u.smallestPeer))}, nil
}
