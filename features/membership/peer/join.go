package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/release"
)

// ServeJoin handles the request of a host to join as a peer. The API server's handler chain has already authorized
// the request. In a hardened cluster that is not enough: joinAuthenticator must have verified a peer token.
func (m *Manager) ServeJoin(w http.ResponseWriter, r *http.Request) {
	// A peer that lags would hand out old keys, and could accept a token that was revoked.
	if err := m.Sync.WaitUntilCurrent(r.Context()); err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	settings, err := m.Secrets.Settings()
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	q, code, err := m.acceptJoin(r, settings.Hardened())
	if err != nil {
		peer.WriteRefusal(w, code, err)
		return
	}
	version, _, err := clusterversion.Read(m.Secrets.Records)
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	resp := membershipapi.JoinResponse{Cluster: m.Identity.Cluster, Security: settings, KubernetesMinor: version.Minor}
	for _, member := range m.Raft.Members() {
		resp.Peers = append(resp.Peers, member.APIURLs...)
	}
	switch {
	case isDryRun(r):
		resp.RequiredMemory, err = m.RequiredMemory()
	case q.Ready:
		resp.Voter, err = m.admitPeer(r.Context(), q)
	default:
		m.Log.Info("received a request to join as a peer", "peer", q.Name, "address", q.Address)
		resp.Bundle, err = pki.ReadBundle(m.PKI)
		if doc, derr := m.Document(); derr == nil && doc != nil {
			resp.Encryption = doc.Encryption
		}
		if err == nil && m.SiteSettings != nil {
			resp.Site, err = m.SiteSettings()
		}
	}
	if err != nil {
		peer.WriteRefusal(w, http.StatusServiceUnavailable, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(resp); err != nil {
		m.Log.Warn("cannot send the response to a joining host", "peer", q.Name, "error", err)
	}
}

func isDryRun(r *http.Request) bool { return r.Header.Get(peer.JoinDryRunHeader) == "true" }

// acceptJoin reads and checks a request, and only then uses up its token. With an error it returns the HTTP status.
func (m *Manager) acceptJoin(r *http.Request, hardened bool) (q membershipapi.JoinRequest, code int, err error) {
	var tokenID string
	if hardened {
		if tokenID, code, err = authorizeHardenedJoin(r); err != nil {
			return q, code, err
		}
	}
	if r.Header.Get(peer.JoinKubernetesHeader) == "" { // Every release from the floor on sends it.
		return q, http.StatusBadRequest, fmt.Errorf("the controld on this host is too old: upgrade to %s first, "+
			"or purge it and install the version that `controld status` shows on the peers", release.Floor)
	}
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(&q); err != nil {
		return q, http.StatusBadRequest, fmt.Errorf("the join request cannot be read (%w): install the same version of controld on this host as on the peers", err)
	}
	if err := clusterversion.CheckJoin(m.Secrets.Records, r.Header.Get(peer.JoinKubernetesHeader)); err != nil {
		return q, http.StatusConflict, err
	}
	if code, err = m.checkJoin(q); err != nil || !hardened {
		return q, code, err
	}
	err = peerTokenStore{m.Secrets}.use(r.Context(), tokenID, r.Header.Get(peer.JoinNonceHeader), isDryRun(r))
	if errors.Is(err, errTokenUsed) {
		return q, http.StatusConflict, err
	}
	return q, http.StatusServiceUnavailable, err
}

// checkJoin rejects a request that cannot succeed on a retry, and returns the HTTP status for it.
func (m *Manager) checkJoin(q membershipapi.JoinRequest) (int, error) {
	if m.Identity.Alone {
		return http.StatusForbidden, peer.ErrDrill
	}
	if q.ID == "" || q.Name == "" || net.ParseIP(q.Address) == nil || q.PeerPort < 1 || q.PeerPort > 65535 {
		return http.StatusBadRequest, fmt.Errorf("the join request lacks an ID, a name, an address or a port")
	}
	if a, err := netip.ParseAddr(q.Address); err == nil {
		if err := m.Identity.Cluster.Validate(a); err != nil {
			return http.StatusBadRequest, err
		}
	}
	for _, member := range m.Raft.Members() {
		host, _, _ := net.SplitHostPort(member.PeerAddr)
		same := member.ID.String() == q.ID
		switch {
		case member.Name == q.Name && !same:
			return http.StatusConflict, fmt.Errorf("the name %s is taken by the peer at %s: join with --name, or, if that peer is an earlier installation of this host, remove it first (`controld member remove %s` on another peer)", q.Name, host, q.Name)
		case host == q.Address && !same:
			return http.StatusConflict, fmt.Errorf("the address %s belongs to the peer %s: if that peer is an earlier installation of this host, remove it first (`controld member remove %s` on another peer)", q.Address, member.Name, member.Name)
		}
	}
	return 0, nil
}

// admitPeer makes the host a non-voter, and a voter as soon as it has caught up. The
// joining host repeats its request until admit returns true.
func (m *Manager) admitPeer(ctx context.Context, q membershipapi.JoinRequest) (voter bool, err error) {
	for _, member := range m.Raft.Members() {
		if member.ID.String() == q.ID {
			if member.Voter {
				return true, nil
			}
			return false, m.promoteToVoter(ctx, member.ID)
		}
	}
	m.Log.Info("adding a peer as a non-voter", "peer", q.Name, "id", q.ID, "address", q.Address)
	return false, m.addNonvoter(ctx, q)
}
