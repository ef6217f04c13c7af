// Package peer makes a peer a time server, and gives the nodes their time settings.
package peer

import (
	"context"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// purposeTimeCA is an input of the key derivation, and must be the same in all releases.
const purposeTimeCA = "time CA"

// Service derives the time settings of all hosts from the members and the CAs.
type Service struct{ *feature.Peer }

// NodeSettings returns the time settings of the nodes.
func (s Service) NodeSettings() (*timeapi.Settings, error) {
	secrets, err := s.PKI.DeriveSecrets(purposeTimeCA)
	if err != nil {
		return nil, err
	}
	return timesync.NodeSettings(memberAddresses(s.Raft.Members()), secrets)
}

// hostSettings returns the time settings of this peer's own host, or nil while it knows no members. It needs no quorum.
func (s Service) hostSettings() (*timeapi.Settings, error) {
	peers := memberAddresses(s.Raft.Members())
	self, err := netip.ParseAddr(s.Identity.Address)
	if err != nil || len(peers) == 0 {
		return nil, err
	}
	secrets, err := s.PKI.DeriveSecrets(purposeTimeCA)
	if err != nil {
		return nil, err
	}
	return timesync.PeerSettings(self, peers, secrets)
}

func memberAddresses(members []raftfsm.Member) (addresses []netip.Addr) {
	for _, m := range members {
		// A member that was added through the etcd API may have a host name until it starts.
		if address, err := netip.ParseAddrPort(m.PeerAddr); err == nil {
			addresses = append(addresses, address.Addr().WithZone(""))
		}
	}
	return addresses
}

// Feature keeps this host's chrony configured, through controld-time.service.
func (s Service) Feature() feature.Feature {
	run := func(ctx context.Context) error {
		host := timesync.Local()
		host.Watch(ctx, s.hostSettings, host.WriteRequest, s.Log)
		return nil
	}
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "time synchronization", Run: run, Scope: feature.HostService}},
		NodeSettings: s.addNodeSettings,
		HostWarnings: func() []health.Warning { return timesync.Local().Warnings("controld", s.Identity.Name) },
	}
}

// addNodeSettings does nothing unless settings.Trust is set, because the keys are derived from this peer's CAs, which must be current.
func (s Service) addNodeSettings(_ context.Context, settings *nodefeed.Settings) (err error) {
	if settings.Trust != nil {
		settings.Time, err = s.NodeSettings()
	}
	return err
}
