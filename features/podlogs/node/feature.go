package node

import (
	"context"
	"net/http"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Feature maintains the archive and answers the peers' searches. peer reaches the API port as this node.
func (a *Archive) Feature(peer hostapi.Target) feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{
			feature.Forever("logs of ended containers", a.maintain),
			feature.Forever("pod identities", func(ctx context.Context) { a.identifyPods(ctx, peer) }),
		},
		Routes: []hostapi.Handler{hostapi.HandleRaw(podlogs.NodeSearchRoute, a.serveSearch)},
	}
}

func (a *Archive) serveSearch(w http.ResponseWriter, r *http.Request) {
	route := podlogs.NodeSearchRoute
	q, err := route.Decode(r)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	if err := q.Query.Validate(); err != nil {
		route.Errors.Write(w, hostapi.WithStatus(http.StatusBadRequest, err))
		return
	}
	records, summary, err := a.Search(r.Context(), q)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	_ = podlogsapi.WriteAnswer(w, records, summary) // The peer reports an answer that ends early.
}
