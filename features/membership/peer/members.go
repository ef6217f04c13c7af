package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/members"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	AddNonvoter(ctx context.Context, m raftfsm.Member) error
	CheckRemove(ctx context.Context, id raftfsm.PeerID) error
	Expected() []raftfsm.Member
	Members() []raftfsm.Member
	Promote(ctx context.Context, id raftfsm.PeerID) error
	Remove(ctx context.Context, id raftfsm.PeerID) error
	TransferLeadership(ctx context.Context, to raftfsm.PeerID) error
}

// Manager changes the membership of the Raft cluster. All fields are required.
type Manager struct {
	Identity peer.Identity
	PKI      pki.Dir
	Raft     Raft
	Sync     *readiness.StoreSync
	Secrets  *secretstore.Store
	// Document returns the sealed document, whose encryption keys a joining peer needs.
	Document func() (*seal.Contents, error)
	// SiteSettings returns what a joining peer inherits, or nil.
	SiteSettings func() (*siteconfig.Record, error)
	// CheckRemoval returns an error if the named peer must not be removed.
	CheckRemoval func(ctx context.Context, name string) error
	// RequiredMemory returns the least memory of a new peer, in bytes.
	RequiredMemory func() (int64, error)
	// StepDownTarget returns the next leader, or 0 to let Raft choose.
	StepDownTarget func(context.Context) (raftfsm.PeerID, error)
	Log            *slog.Logger
}

func (m *Manager) addNonvoter(ctx context.Context, q membershipapi.JoinRequest) error {
	id, err := raftfsm.ParsePeerID(q.ID)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, members.ChangeTimeout)
	defer cancel()
	return m.Raft.AddNonvoter(ctx, raftfsm.Member{
		ID: id, Name: q.Name, PeerAddr: hostport.Join(q.Address, q.PeerPort),
		ClientURLs: []string{"https://" + hostport.Join(q.Address, q.EtcdPort)},
		APIURLs:    []string{"https://" + hostport.Join(q.Address, q.APIPort)},
	})
}

// promoteToVoter makes a non-voter a voter. It does nothing if the peer has not caught up yet.
func (m *Manager) promoteToVoter(ctx context.Context, id raftfsm.PeerID) error {
	ctx, cancel := context.WithTimeout(ctx, members.ChangeTimeout)
	defer cancel()
	if err := m.Raft.Promote(ctx, id); err != nil && !errors.Is(err, raftfsm.ErrLagging) {
		return err
	}
	return nil
}

// Remove removes a member, or a peer that is expected after a restore.
func (m *Manager) Remove(ctx context.Context, nameOrID string) error {
	for _, member := range slices.Concat(m.Raft.Members(), m.Raft.Expected()) {
		if member.Name != nameOrID && member.ID.String() != nameOrID {
			continue
		}
		if !slices.ContainsFunc(m.Raft.Members(), func(other raftfsm.Member) bool { return other.Voter && other.ID != member.ID }) {
			return fmt.Errorf("%s is the only voting peer and cannot be removed: join another peer first, or delete the cluster with `controld reset --yes` on that host", member.Name)
		}
		if err := m.CheckRemoval(ctx, member.Name); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, members.ChangeTimeout)
		defer cancel()
		if hostapi.IsDryRun(ctx) {
			return m.Raft.CheckRemove(ctx, member.ID)
		}
		m.Log.Info("removing a peer", "name", member.Name, "id", member.ID.String())
		return m.Raft.Remove(ctx, member.ID)
	}
	return fmt.Errorf("there is no peer %q: `controld status` lists them", nameOrID)
}

// StepDown transfers the leadership to another peer.
func (m *Manager) StepDown(ctx context.Context) error {
	target, err := m.StepDownTarget(ctx)
	if err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, members.ChangeTimeout)
	defer cancel()
	return m.Raft.TransferLeadership(ctx, target)
}

// Feature serves join tokens, joins, removals and leadership transfers.
func (m *Manager) Feature(tokens *TokenIssuer) feature.Feature {
	return feature.Feature{
		Routes: append(tokens.PublicRoutes(),
			hostapi.HandleRaw(JoinRoute, m.ServeJoin),
			hostapi.Handle(membershipapi.TokensRoute, hostapi.NoRequest(tokens.List)),
			hostapi.Handle(membershipapi.CreateTokenRoute, tokens.Create),
			hostapi.Handle(membershipapi.RegisterTokenRoute, tokens.Register),
			hostapi.Handle(membershipapi.DeleteTokenRoute, hostapi.NoResponse(func(ctx context.Context, q membershipapi.DeleteTokenRequest) error {
				return tokens.Delete(ctx, q.ID)
			})),
			hostapi.Handle(membershipapi.RemovePeerRoute, hostapi.NoResponse(func(ctx context.Context, q membershipapi.RemovePeerRequest) error {
				return m.Remove(ctx, q.Peer)
			})),
			hostapi.Handle(peer.StepDownRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error {
				return m.StepDown(ctx)
			})),
		),
	}
}
