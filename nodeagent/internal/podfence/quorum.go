package podfence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"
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
	} `json:"peers"`
}

// CheckQuorum fails if the control plane would have no quorum without this host, or if that is not known. It succeeds with
// fewer than three voters, because no wait could make one of them dispensable.
func (p LocalPeer) CheckQuorum(ctx context.Context) error {
	status, err := p.status(ctx)
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot ask controld whether the quorum needs this peer: %w", err)
	}
	var isVoter bool
	var voters, others int
	for _, peer := range status.Peers {
		if !peer.Voter {
			continue
		}
		if voters++; peer.ID == status.ID {
			isVoter = true
		} else if peer.Reachable && peer.Behind == "" {
			others++
		}
	}
	if isVoter && voters >= 3 && others <= voters/2 {
		return fmt.Errorf("the quorum needs this peer, because only %d of the %d other voters are up", others, voters-1)
	}
	return nil
}

func (p LocalPeer) status(ctx context.Context) (status peerStatus, _ error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", string(p))
	}
	client := http.Client{Timeout: 3 * callTimeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://controld/v1/status", nil)
	if err != nil {
		return status, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return status, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return status, errors.New(resp.Status)
	}
	err = json.NewDecoder(resp.Body).Decode(&status)
	return status, err
}
