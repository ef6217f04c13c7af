package peer

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// peerFileTimeout leaves time to store the plan while a peer is down.
const peerFileTimeout = 5 * time.Second

// siteSettings implements upgrade.SiteSettings.
type siteSettings struct{ *feature.Peer }

func (s siteSettings) peers() []hostclient.Host {
	return hostclient.Peers(s.Raft.Members(), s.Raft.ID(), s.Config.APIPort)
}

// Site reads this peer's copy, which needs no keys, because a rollback must be possible while much else is broken.
func (s siteSettings) Site() (siteconfig.Site, error) {
	state, err := siteconfig.ReadState(s.Config.StateDir)
	if err != nil || state.Record == nil {
		return siteconfig.Site{}, err
	}
	return siteconfig.Site{Settings: state.Record.Settings, Disagreements: state.Record.Disagreements()}, nil
}

// fetchFiles gets the files as a backup does, because 0.2.0 serves that route too.
func (s siteSettings) fetchFiles(ctx context.Context, host hostclient.Host) (fetchedFiles, error) {
	return hostapi.Call(ctx, s.Hosts.Target(host), sitebackup.PeerConfigFilesRoute, hostapi.None{})
}

func (s siteSettings) PeerFiles(ctx context.Context) map[string]upgrade.PeerFile {
	fetch := func(ctx context.Context, host hostclient.Host) (upgrade.PeerFile, error) {
		files, err := s.fetchFiles(ctx, host)
		if err != nil {
			return upgrade.PeerFile{}, err
		}
		return readPeerFile(files)
	}
	byPeer := map[string]upgrade.PeerFile{}
	for _, r := range hostclient.FanOut(ctx, s.peers(), hostclient.Limits{Timeout: peerFileTimeout}, fetch) {
		if r.Err != nil {
			s.Log.Warn("cannot check a peer's configuration for the rollback", "peer", r.Host.Name, "err", r.Err)
			continue
		}
		byPeer[r.Host.Name] = r.Value
	}
	return byPeer
}

func (s siteSettings) CompareFiles(ctx context.Context) []siteconfig.Disagreement {
	fetch := func(ctx context.Context, host hostclient.Host) (peerSettings, error) {
		files, err := s.fetchFiles(ctx, host)
		if err != nil {
			return peerSettings{}, err
		}
		return readPeerSettings(files)
	}
	byPeer := map[string]peerSettings{}
	for _, r := range hostclient.FanOut(ctx, s.peers(), hostclient.Limits{}, fetch) {
		if r.Err != nil {
			s.Log.Warn("cannot compare a peer's configuration with that of the others", "peer", r.Host.Name, "err", r.Err)
			continue
		}
		byPeer[r.Host.Name] = r.Value
	}
	return comparePeerSettings(byPeer)
}

func (s siteSettings) NotInFiles() (map[string][]string, error) {
	reports, err := records.List[siteconfig.Report](s.Records, siteconfig.ReportsPrefix)
	if err != nil {
		return nil, err
	}
	keys := map[string][]string{}
	for _, host := range s.peers() {
		keys[host.Name] = reports[host.ID].NotInFile
	}
	return keys, nil
}
