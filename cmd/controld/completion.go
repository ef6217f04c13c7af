package main

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var (
	completePeers        = cli.Names(listPeers, func(p peer.PeerStatus) string { return cmp.Or(p.Name, p.ID) })
	completeNodes        = inspect.CompleteNodes(localSource{&flags{config: peer.DefaultConfigPath}})
	completeSupplyItems  = cli.Names(listSupplyItems, func(i supply.ItemStatus) string { return i.Name })
	completeSigningKeys  = cli.Names(listSigningKeys, func(k signingkeys.Key) string { return k.Name })
	completeAPINames     = cli.Names(listAPINames, func(name string) string { return name })
	completeApplications = cli.Names(listApplications, func(a applications.Status) string { return a.Name })
)

func listPeers(ctx context.Context) ([]peer.PeerStatus, error) {
	status, err := admin.Status(ctx)
	return status.Peers, err
}

func listSupplyItems(ctx context.Context) ([]supply.ItemStatus, error) {
	status, err := supplyStatus(ctx)
	return status.Items, err
}

func listAPINames(ctx context.Context) ([]string, error) {
	status, err := securityapi.NewClient(admin).Certificates(ctx)
	return status.APINames, err
}

func listSigningKeys(context.Context) ([]signingkeys.Key, error) { return signingkeys.Store{}.List() }

func listApplications(ctx context.Context) ([]applications.Status, error) {
	return hostapi.Call(ctx, admin, applications.StatusRoute, hostapi.None{})
}

// completeSnapshots offers the snapshots on this host. The shell offers files if none of them matches.
func (f *flags) completeSnapshots(*cobra.Command, []string, string) (names []string, _ cobra.ShellCompDirective) {
	cfg, _ := f.load()
	files, _ := snapshot.List(cfg.SnapshotDirectory)
	for _, file := range files {
		names = append(names, file.Name)
	}
	return names, cobra.ShellCompDirectiveDefault
}

func completeSecurityFlags(c *cobra.Command) {
	cli.CompleteFlag(c, "profile", cli.Values("standard", "cis"))
	cli.CompleteFlag(c, "tls-min-version", cli.Values("1.2", "1.3"))
	cli.CompleteFlag(c, "pod-encryption", cli.Values("wireguard", "none"))
}
