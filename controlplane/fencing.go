package controlplane

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/apiserver"
	nodefencing "github.com/tripod-cluster/tripod/controlplane/internal/fencing"
	"github.com/tripod-cluster/tripod/internal/power"
	"github.com/tripod-cluster/tripod/internal/records"
)

func (p *Peer) newFencingManager(kv records.Store) *nodefencing.Manager {
	return nodefencing.New(nodefencing.Config{
		Records: kv, ClusterID: p.node.ClusterID, AskWitness: nodefencing.WitnessClient{Target: p.hostClient().Target}.Ask, Log: p.log,
		Paused: p.poweroff.Paused,
		PeerMatcher: func() func(*corev1.Node) bool {
			peers := p.powerConfig().Peers()
			return func(node *corev1.Node) bool { return power.IsPeer(node, peers) }
		},
		ConfirmOff: func(ctx context.Context, node string) (bool, error) {
			off, err := p.powerManager().ConfirmOff(ctx, node)
			if errors.Is(err, power.ErrNoBMC) {
				return false, nil
			}
			return off, err
		},
		Operations: p.operations, OutdatedHosts: p.outdatedHosts,
	})
}

// connectFencing must be called after the API server is published and before it runs. Fencing acts as the node
// controller, whose role allows it to change Nodes and to delete pods.
func (p *Peer) connectFencing(api *apiserver.Server) error {
	config, err := p.leader.ControllerConfig("nodelifecycle")
	if err != nil {
		return err
	}
	config.UserAgent, config.QPS = "controld/fencing", -1
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return fmt.Errorf("create the client for fencing: %w", err)
	}
	return p.fencing.Connect(client, api.Informers())
}
