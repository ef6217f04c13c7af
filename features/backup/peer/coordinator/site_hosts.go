package coordinator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/backup/configfiles"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var peerConfigDir = filepath.Dir(peer.DefaultConfigPath)

// configFiles returns this peer's configuration directory, and the files elsewhere that its configuration names. It
// leaves out the peer's copy of the site's settings, which the snapshot has.
func (s Site) configFiles(context.Context) ([]sitebackup.ConfigFile, error) {
	return configfiles.Read(peerConfigDir, s.namedFiles()...)
}

// namedFiles also reads controld.yaml, because s.Config names only the copies. The site may not have the originals: with
// the legacy profile it takes no credentials, and during an upgrade from 0.2.0 it has no settings yet.
func (s Site) namedFiles() []string {
	configs, named := []peer.Config{s.Config}, []string{s.ConfigPath}
	if written, err := peer.LoadConfig(s.ConfigPath); err == nil { // The status reports an invalid file.
		configs = append(configs, written)
	}
	for _, c := range configs {
		named = append(named, c.EncryptionConfig, c.AuditPolicy, c.AuditWebhook, c.AuthenticationConfig, c.AuthenticationWebhook,
			c.AuthorizationConfig, c.AdmissionConfig, c.SchedulerConfig)
	}
	return slices.DeleteFunc(named, func(name string) bool {
		return !filepath.IsAbs(name) || strings.HasPrefix(name, siteconfig.Dir(s.Config.StateDir)+"/")
	})
}

func (s Site) stageHosts(ctx context.Context, dir string) (map[string]string, error) {
	hosts, err := s.ListHosts(ctx)
	if err != nil {
		return nil, err
	}
	stage := func(ctx context.Context, host hostclient.Host) (_ hostapi.None, err error) {
		var files []sitebackup.ConfigFile
		switch {
		case host.Self:
			files, err = s.configFiles(ctx)
		case host.Role == hostclient.RolePeer:
			files, err = hostapi.Call(ctx, s.Hosts.Target(host), sitebackup.PeerConfigFilesRoute, hostapi.None{})
		case isDown(host.Node):
			err = errors.New("the node is down")
		default:
			files, err = hostapi.Call(ctx, s.Hosts.Target(host), sitebackup.NodeConfigFilesRoute, hostapi.None{})
		}
		if err != nil {
			return hostapi.None{}, err
		}
		return hostapi.None{}, writeHostFiles(dir, host, files)
	}
	missing := map[string]string{}
	// The peers go first, so that a node with a peer's name cannot replace that peer's files.
	for _, group := range [][]hostclient.Host{hosts.Peers, hosts.Nodes} {
		for _, r := range hostclient.FanOut(ctx, group, hostclient.Limits{Concurrency: 16, Timeout: 30 * time.Second}, stage) {
			if r.Err != nil && missing[r.Host.Name] == "" {
				missing[r.Host.Name] = shorten(fmt.Sprintf("%s: %v", r.Host.Role, r.Err))
			}
		}
	}
	return missing, ctx.Err()
}

func writeHostFiles(dir string, host hostclient.Host, files []sitebackup.ConfigFile) error {
	var omitted []string
	for _, f := range files {
		if f.Omitted != "" {
			omitted = append(omitted, fmt.Sprintf("%q (%s)", f.Path, f.Omitted))
			continue
		}
		name := sitebackup.SiteHostsPath + "/" + host.Name + f.Path
		if !path.IsAbs(f.Path) || !fs.ValidPath(name) || host.Role == hostclient.RoleNode && strings.HasPrefix(f.Path+"/", peerConfigDir+"/") {
			return fmt.Errorf("the host sent a file with the invalid path %q", f.Path)
		}
		name = filepath.Join(dir, name)
		if err := checkSpace(dir, int64(len(f.Content))); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		if err := createFile(name, fs.FileMode(f.Mode).Perm()|0o400, bytes.NewReader(f.Content)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	if len(omitted) > 0 {
		return fmt.Errorf("all files were saved except %s", strings.Join(omitted, ", "))
	}
	return nil
}
