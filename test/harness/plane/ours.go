package plane

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Ours starts a new Tripod control plane with the given number of peers. It returns when all peers serve and the
// controllers are running.
func Ours(t testing.TB, peers int) *Plane {
	t.Helper()
	return OursWith(t, peers, nil)
}

// OursWith is Ours with more keys in controld.yaml. A nil value selects the default of a key.
func OursWith(t testing.TB, peers int, more map[string]any) *Plane {
	t.Helper()
	return startTripod(t, controld, "ours", peers, defaultSecurityProfile(), more)
}

// OursWithProfiling is OursWith with the legacy security profile, the only one that serves /debug/pprof. Process.Live
// needs that route.
func OursWithProfiling(t testing.TB, peers int, more map[string]any) *Plane {
	t.Helper()
	return startTripod(t, controld, "ours", peers, security.Legacy, more)
}

// defaultSecurityProfile returns the profile of a new cluster, unless Plane.Profile needs /debug/pprof.
func defaultSecurityProfile() security.Profile {
	if profiles != "" {
		return security.Legacy
	}
	return security.Standard
}

func startTripod(t testing.TB, daemon program, name string, peers int, profile security.Profile, more map[string]any) *Plane {
	t.Helper()
	p, ids := prepare(t, name, peers)
	for i, h := range p.hosts {
		id := ids[i]
		id.First, id.Phase = true, peer.PhaseInit
		if i > 0 {
			id.First, id.Phase = false, peer.PhaseJoining
		}
		must(t, peer.WriteIdentity(h.dir, id))
		must(t, security.Sync(h.dir, security.Settings{Profile: profile}))
		keys := map[string]any{
			"name": h.name, "listenAddress": h.addr, "advertiseAddress": h.addr, "stateDir": h.dir,
			"snapshotDirectory": filepath.Join(h.dir, "snapshots"), "nodeMonitorGracePeriod": silence.String(),
		}
		maps.Copy(keys, more)
		maps.DeleteFunc(keys, func(_ string, value any) bool { return value == nil })
		if keys["auditLog"] == nil { // The default path is outside the host's directory.
			keys["auditLog"] = h.auditLog()
		}
		conf := h.writeConfig(t, "controld.yaml", keys)
		h.apiServerProcess = p.run(t, h, daemon, "--config", conf, "run")
		if i == 0 {
			p.serves(t, h)
		}
	}
	for i, h := range p.hosts[1:] {
		id := ids[i+1]
		p.joinAsVoter(t, h, id)
		id.Phase = peer.PhaseMember
		must(t, peer.WriteIdentity(h.dir, id))
	}
	p.works(t)
	return p
}

// joinAsVoter repeats the join request to the first peer until the new peer is a voter, as `controld join` does.
func (p *Plane) joinAsVoter(t testing.TB, h *host, id peer.Identity) {
	t.Helper()
	body, err := json.Marshal(membershipapi.JoinRequest{ID: id.ID, Name: id.Name, Address: id.Address, PeerPort: 2380, APIPort: 6443, EtcdPort: 2379, Ready: true})
	must(t, err)
	issued, err := membershipapi.NewClient(p.AdminSocket()).Token(t.Context(), membershipapi.TokenRequest{Role: pki.RolePeer, SkipApt: true})
	must(t, err)
	token, _, err := pki.ParseToken(issued.Word + "@" + issued.Host)
	must(t, err)
	h.apiServerProcess.await(t, "its vote", func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.URL()+membershipapi.JoinPath, bytes.NewReader(body))
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", "Bearer "+token.Bearer())
		req.Header.Set(peer.JoinNonceHeader, id.ID)
		req.Header.Set(peer.JoinVersionHeader, strconv.Itoa(peer.JoinVersion))
		req.Header.Set(peer.JoinKubernetesHeader, kubeversion.Built.String())
		resp, err := p.admin.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var answer membershipapi.JoinResponse
		if err := peer.DecodeAnswer(resp, &answer); err != nil || answer.Voter {
			return err
		}
		return errors.New("the peer is still catching up")
	})
}

// AdminSocket returns a client of the first peer's admin socket.
func (p *Plane) AdminSocket() *peer.Admin {
	return peer.NewAdmin(fmt.Sprintf("/proc/%d/root/run/controld/admin.sock", p.API(0).cmd.Process.Pid))
}

// Leader returns the index of the leader's host.
func (p *Plane) Leader(t testing.TB) int {
	t.Helper()
	i, _ := p.LeaderAndTerm(t)
	return i
}

// LeaderAndTerm returns the index of the leader's host and the Raft term, which increases with each election.
func (p *Plane) LeaderAndTerm(t testing.TB) (i int, term uint64) {
	t.Helper()
	admin := p.AdminSocket()
	Await(t, "a leader", func(ctx context.Context) error {
		s, err := admin.Status(ctx)
		if i = slices.IndexFunc(p.hosts, func(h *host) bool { return h.name == s.Leader }); err == nil && i < 0 {
			err = errors.New("none is known")
		}
		term = s.Term
		return err
	})
	return i, term
}
