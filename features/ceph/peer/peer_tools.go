package peer

import (
	"context"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// toolsRoute tells another peer whether this one has Ceph's programs.
var toolsRoute = hostapi.Define[hostapi.None, toolsState](hostapi.Spec{
	Path: "/tripod/v1/ceph-tools", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
})

type toolsState struct {
	Installed bool `json:"installed"`
}

func findTools(context.Context, hostapi.None) (toolsState, error) {
	return toolsState{Installed: ceph.FindPrograms() == nil}, nil
}

// checkPeerTools returns an error if a peer lacks Ceph's programs. Any peer may lead, or be asked for a volume's key.
func (m *Manager) checkPeerTools(ctx context.Context, report progress) error {
	peers := hostclient.Peers(m.Raft.Members(), m.Raft.ID(), m.Config.APIPort)
	ask := func(ctx context.Context, h hostclient.Host) (toolsState, error) {
		if h.Self {
			return findTools(ctx, hostapi.None{})
		}
		return hostapi.Call(ctx, m.Hosts.Target(h), toolsRoute, hostapi.None{})
	}
	return missingTools(hostclient.FanOut(ctx, peers, hostclient.Limits{Timeout: connectTimeout}, ask), report)
}

// missingTools only reports a peer that does not answer, because replacing a lost host needs these commands.
func missingTools(results []hostclient.Result[toolsState], report progress) error {
	var missing []error
	for _, r := range results {
		switch {
		case r.Err != nil:
			report.warnf("it is not known whether peer %s has the package ceph-common, which it needs: %v", r.Host.Name, r.Err)
		case !r.Value.Installed:
			missing = append(missing, missingToolsError(r.Host.Name))
		}
	}
	return errors.Join(missing...)
}

func missingToolsError(peer string) error {
	return fmt.Errorf("peer %s cannot manage volumes: run `apt-get install ceph-common` there, and this command again", peer)
}
