package peer

import (
	"context"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// purposeTimeCA is an input of the key derivation, and must be the same in all releases.
const purposeTimeCA = "time CA"

// timeSettings returns the time settings that the nodes receive with their desired state.
func (d *desiredStateProvider) timeSettings() (*timeapi.Settings, error) {
	secrets, err := d.apt.deriveSecrets(purposeTimeCA)
	if err != nil {
		return nil, err
	}
	return timesync.NodeSettings(memberAddresses(d.raft.Members()), secrets)
}

// TimeSettings returns the time settings of this peer's own host, or nil while it knows no members. It needs no quorum.
func (s *Server) TimeSettings() (*timeapi.Settings, error) {
	peers := memberAddresses(s.Raft.Members())
	self, err := netip.ParseAddr(s.Identity.Address)
	if err != nil || len(peers) == 0 {
		return nil, err
	}
	secrets, err := s.apt.deriveSecrets(purposeTimeCA)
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

// TimeSyncFeature keeps this host's chrony configured, through controld-time.service.
func (s *Server) TimeSyncFeature() feature.Feature {
	run := func(ctx context.Context) error {
		host := timesync.Local()
		host.Watch(ctx, s.TimeSettings, host.WriteRequest, s.Log)
		return nil
	}
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "time synchronization", Run: run, Scope: feature.HostService}},
		HostWarnings: func() []health.Warning { return timesync.Local().Warnings("controld", s.Identity.Name) },
	}
}
