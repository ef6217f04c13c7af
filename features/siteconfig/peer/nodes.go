package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// NodesFeature says how far the nodes are with the section `nodes`. It reads their reports from cachedNodes, and sends
// no request to them.
func (m *Manager) NodesFeature(cachedNodes func() ([]*v1.Node, bool)) feature.Feature {
	progress := func(ctx context.Context) (nodesettings.Progress, error) {
		record, _, err := m.awaitRecord(ctx)
		if err != nil {
			return nodesettings.Progress{}, err
		}
		nodes, synced := cachedNodes()
		if !synced {
			return nodesettings.Progress{}, hostapi.WithStatus(http.StatusServiceUnavailable, errors.New("this peer has not read the Nodes yet"))
		}
		return nodeProgress(record.Settings, nodes)
	}
	check := func(_ context.Context, s *peer.Status) []health.Warning {
		record, _ := m.Record() // Manager.warnings reports an unreadable record.
		nodes, synced := cachedNodes()
		if record == nil || !synced {
			return nil
		}
		p, err := nodeProgress(record.Settings, nodes)
		if err != nil {
			return feature.AddProblems(s, []health.Warning{feature.Unchecked("", "the settings of the nodes", err)})
		}
		return feature.AddProblems(s, p.Warnings())
	}
	return feature.Feature{Routes: []hostapi.Handler{hostapi.Handle(nodesettings.ProgressRoute, hostapi.NoRequest(progress))}, Check: check}
}

func nodeProgress(settings siteconfig.Settings, nodes []*v1.Node) (nodesettings.Progress, error) {
	site, err := nodesettings.Decode(settings.Get(siteconfig.NodesKey).Value)
	if err != nil {
		return nodesettings.Progress{}, fmt.Errorf("decode the section %s: %w", siteconfig.NodesKey, err)
	}
	return site.Progress(nodes), nil
}
