package minorupgrade

import (
	"context"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const requestsPrefix = "/tripod/kubernetes/requests/"

// apiRequest is the first request for a kind of an alpha or beta API. Kubernetes removes no stable API.
type apiRequest struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"`
	User       string    `json:"user"`
	Time       time.Time `json:"time"`
}

func (r apiRequest) key() string { return requestsPrefix + r.APIVersion + "/" + r.Kind }

// ObserveRequest records a client's request for an alpha or beta API. It does not block. Settle must have succeeded.
func (m *Manager) ObserveRequest(resource schema.GroupVersionResource, user string) {
	r := apiRequest{resource.GroupVersion().String(), m.active.Load().resources[resource], user, time.Now().UTC()}
	if r.Kind == "" || m.isRecorded(r) {
		return
	}
	select {
	case m.requests <- r:
	default: // The client's next request is recorded instead.
	}
}

func (m *Manager) isRecorded(r apiRequest) bool {
	version, err := m.Records.Get(r.key(), nil)
	return err == nil && version.Revision != 0
}

func (m *Manager) storeRequests(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-m.requests:
			record := func() bool { return m.isRecorded(r) || m.write(ctx, map[string]any{r.key(): r}) == nil }
			if !delay.Until(ctx, storeTimeout, record) {
				return nil
			}
		}
	}
}

// forgetRequests deletes the recorded requests, and returns their number.
func (m *Manager) forgetRequests(ctx context.Context) (int, error) {
	requests, err := records.List[apiRequest](m.Records, requestsPrefix)
	if err != nil || len(requests) == 0 {
		return 0, err
	}
	values := map[string]any{}
	for name := range requests {
		values[requestsPrefix+name] = nil
	}
	return len(values), m.write(ctx, values)
}

// DefersWrite reports whether a resource is new, and some peer does not serve it yet. That peer's garbage collector and
// namespace controller would miss its objects. Settle must have succeeded.
func (m *Manager) DefersWrite(resource schema.GroupVersionResource) bool {
	active := m.active.Load()
	if active.resources[resource] == "" || active.earlierResources[resource] != "" {
		return false
	}
	pending, _ := m.pendingPeers(active.minor) // A damaged report must not block the API, and followVersion logs it.
	return slices.ContainsFunc(pending, func(p pendingPeer) bool { return p.Minor < active.minor })
}
