package controlplane

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strconv"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/pki"
)

// serveJoin answers a host that wants to become a peer. The API server's chain
// has authenticated it by its join token and found it in the group of peers.
func (p *Peer) serveJoin(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		peer.WriteRefusal(w, http.StatusMethodNotAllowed, fmt.Errorf("only POST is allowed"))
		return
	}
	var q peer.JoinRequest
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, 64<<10))
	d.DisallowUnknownFields()
	if err := d.Decode(&q); err != nil {
		peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("the join request cannot be read (%w): install the same version of controld on this host as on the peers", err))
		return
	}
	// A peer that lags would hand out old keys, and could accept a token that was revoked.
	if err := p.sync.current(r.Context()); err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	code, err := p.checkJoin(q)
	if err != nil {
		peer.WriteRefusal(w, code, err)
		return
	}
	resp := peer.JoinResponse{Cluster: p.id.Cluster}
	for _, m := range p.node.Members() {
		resp.Peers = append(resp.Peers, m.APIURLs...)
	}
	if q.Ready {
		resp.Voter, err = p.admit(r.Context(), q)
	} else {
		p.log.Info("received a request to join as a peer", "peer", q.Name, "address", q.Address)
		resp.Bundle, err = pki.ReadBundle(p.pki)
		if doc, derr := p.authorities.Document(); derr == nil && doc != nil {
			resp.Encryption = doc.Encryption
		}
	}
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(resp); err != nil {
		p.log.Warn("cannot send the response to a joining host", "peer", q.Name, "error", err)
	}
}

// checkJoin refuses what cannot become right by asking again.
func (p *Peer) checkJoin(q peer.JoinRequest) (int, error) {
	if p.id.Alone {
		return http.StatusForbidden, errDrill
	}
	if q.ID == "" || q.Name == "" || net.ParseIP(q.Address) == nil || q.PeerPort < 1 || q.PeerPort > 65535 {
		return http.StatusBadRequest, fmt.Errorf("the join request lacks an ID, a name, an address or a port")
	}
	if a, err := netip.ParseAddr(q.Address); err == nil {
		if err := p.id.Cluster.Validate(a); err != nil {
			return http.StatusBadRequest, err
		}
	}
	for _, m := range p.node.Members() {
		host, _, _ := net.SplitHostPort(m.PeerAddr)
		same := m.ID.String() == q.ID
		switch {
		case m.Name == q.Name && !same:
			return http.StatusConflict, fmt.Errorf("the name %s is taken by the peer at %s: join with --name, or, if that peer is an earlier installation of this host, remove it first (`controld member remove %s` on another peer)", q.Name, host, q.Name)
		case host == q.Address && !same:
			return http.StatusConflict, fmt.Errorf("the address %s belongs to the peer %s: if that peer is an earlier installation of this host, remove it first (`controld member remove %s` on another peer)", q.Address, m.Name, m.Name)
		}
	}
	return 0, nil
}

// admit makes the host a non-voter, and a voter as soon as it has caught up. It
// is asked again and again until it answers true.
func (p *Peer) admit(ctx context.Context, q peer.JoinRequest) (voter bool, err error) {
	for _, m := range p.node.Members() {
		if m.ID.String() == q.ID {
			if m.Voter {
				return true, nil
			}
			return false, p.promote(ctx, m.ID)
		}
	}
	p.log.Info("adding a peer as a non-voter", "peer", q.Name, "id", q.ID, "address", q.Address)
	return false, p.addNonvoter(ctx, q)
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
