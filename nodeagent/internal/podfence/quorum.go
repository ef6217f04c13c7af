package podfence

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	clusteroperation "github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ControldSocket is the admin socket of a peer on this host.
const ControldSocket = "/run/controld/admin.sock"

// LocalPeer is the path of controld's admin socket, which exists only on a peer.
type LocalPeer string

// peerStatus is a part of the released format of `controld status -o json`.
type peerStatus struct {
	ID    string `json:"id"`
	Peers []struct {
		ID        string `json:"id"`
		Voter     bool   `json:"voter"`
		Reachable bool   `json:"reachable"`
		Behind    string `json:"behind"`
		DiskFull  bool   `json:"diskFull"`
	} `json:"peers"`
}

// CheckQuorum fails if the control plane would have no quorum without this host, or if that is not known. It succeeds with
// fewer than three voters, because no wait could make one of them dispensable.
func (p LocalPeer) CheckQuorum(ctx context.Context) error {
	socket := hostapi.Socket{Path: string(p), Daemon: "controld", Timeout: 3 * callTimeout}
	status, err := hostapi.Call(ctx, socket, peerStatusRoute, hostapi.None{})
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot ask controld whether the quorum needs this peer: %w", err)
	}
	const self = "this peer"
	var isVoter bool
	var voters []clusteroperation.Peer
	for _, peer := range status.Peers {
		if !peer.Voter {
			continue
		}
		voter := clusteroperation.Peer{Name: peer.ID, Voter: true}
		if peer.ID == status.ID {
			voter.Name, isVoter = self, true
		} else if !peer.Reachable || peer.Behind != "" || peer.DiskFull {
			voter.Problem = "cannot commit"
		}
		voters = append(voters, voter)
	}
	if !isVoter || len(voters) < 3 {
		return nil
	}
	return clusteroperation.MayStop(self, clusteroperation.Restart, voters)
}

// peerStatusRoute repeats peer.StatusRoute, because a node imports nothing of the control plane.
var peerStatusRoute = hostapi.Define[hostapi.None, peerStatus](hostapi.Spec{
	Method: "GET", Path: "/v1/status", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
})
