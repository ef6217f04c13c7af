package peer

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

// Feature grants leases and fences nodes. It acts as the node controller, whose role allows it to change Nodes and to
// delete pods.
func (m *Manager) Feature(controllerConfig func(name string) (*rest.Config, error)) feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "fencing", Run: m.Run, Scope: feature.NotInDrill}},
		LeaderTasks: []feature.LeaderTask{{Name: "fencing", Run: m.Lead}},
		Routes:      m.Routes(),
		Metrics:     []prometheus.Collector{m.Metrics()},
		Check: func(_ context.Context, s *peer.Status) []health.Warning {
			if s.Alone { // A test restore has no nodes to fence.
				return nil
			}
			return feature.AddProblems(s, feature.WarningsByNode(health.FencingDegraded, m.Warnings()))
		},
		APIPublished: func(_ context.Context, api feature.APIServer) error {
			config, err := controllerConfig("nodelifecycle")
			if err != nil {
				return err
			}
			config.UserAgent, config.QPS = "controld/fencing", -1
			client, err := kubernetes.NewForConfig(config)
			if err != nil {
				return fmt.Errorf("create the client for fencing: %w", err)
			}
			return m.Connect(client, api.Informers())
		},
	}
}
