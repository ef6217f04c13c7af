package diagnosis

import (
	"context"
	"encoding/json"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	apiNotStarted = "the peer's API server has not started, which needs a quorum"
	listTimeout   = 3 * time.Second
)

// API is a peer's own API server. A nil *API is valid, and skips the checks that need one.
type API struct {
	// Peer is the name of the peer.
	Peer   string
	Client kubernetes.Interface
	// Informers has synced caches of Pods, Services, EndpointSlices and NetworkPolicies.
	Informers informers.SharedInformerFactory
}

// CheckExtensions calls the admission webhooks and aggregated APIs from this peer.
func (a *API) CheckExtensions(ctx context.Context) []health.Result {
	if a == nil {
		return skipOn("", apiNotStarted, health.CheckWebhooks, health.CheckAggregatedAPIs)
	}
	return health.Run(
		func() []health.Result { return a.checkWebhooks(ctx) },
		func() []health.Result { return a.checkAggregatedAPIs(ctx) },
	)
}

// list decodes a collection from the peer's local state, which needs no quorum.
func list[Item any](ctx context.Context, a *API, path string) ([]Item, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	body, err := a.Client.CoreV1().RESTClient().Get().AbsPath(path).Param("resourceVersion", "0").SetHeader("Accept", "application/json").DoRaw(ctx)
	if err != nil {
		return nil, err
	}
	var collection struct{ Items []Item }
	err = json.Unmarshal(body, &collection)
	return collection.Items, err
}
