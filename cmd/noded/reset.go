package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/features/disks/pools"
	podlogsnode "github.com/tripod-cluster/tripod/features/podlogs/node"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bandwidth"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/dra"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/server"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

func resetCommand(load func() (config.Config, error)) *cobra.Command {
	var clear bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "reset",
		Short: "Stop all pods and remove this host from its cluster",
		Long: "Stop all pods, and remove their volumes, the pod network, the Service rules, the\n" +
			"certificates and noded's state. Image archives in imagesDir and containerd's\n" +
			"images are kept. Local PersistentVolumes in storage.pools are kept unless you\n" +
			"pass --delete-volumes. containerd gets back the configuration that the join\n" +
			"replaced.\n\n" +
			"Run `kubectl drain NODE` before the reset, and `kubectl delete node NODE` after\n" +
			"it.",
		Example: `  noded reset

  # Also delete all data in local PersistentVolumes
  noded reset --delete-volumes`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := load()
			if err != nil {
				return err
			}
			if os.Geteuid() != 0 {
				return errors.New("noded reset must run as root: use sudo")
			}
			what := "This stops every pod on this host and removes its node state."
			if clear {
				what += " It deletes the local PersistentVolumes and volume snapshots on this host, and ALL DATA in them."
			}
			plan := cli.Plan{
				Effects: what,
				Preview: func(io.Writer) error { return daemon.CheckFencingReset() },
				Unattended: func() error { // A script may send the answer through a pipe.
					if !cli.Ask(cmd, cmd.OutOrStdout(), what+" Continue?") {
						return cli.ErrDeclined
					}
					return nil
				},
			}
			if proceed, err := cli.Confirm(cmd, plan); !proceed {
				return err
			}
			return reset(cmd.Context(), cfg, clear, cmd.OutOrStdout())
		},
	})
	c.Flags().BoolVar(&clear, "delete-volumes", false, "also delete the local PersistentVolumes and volume snapshots on this host, with all their data")
	return c
}

// reset does as much as it can and names all that failed; running it again goes on.
func reset(ctx context.Context, cfg config.Config, clear bool, out io.Writer) error {
	name := "NODE"
	paths := bootstrap.Paths{Root: cfg.StateDir}
	pair, certErr := bootstrap.LoadPair(paths.ClientCert())
	if certErr == nil {
		name, _ = bootstrap.NodeName(pair)
	}
	clone := paths.CloneError() != nil
	var clusterCIDRs []netip.Prefix
	if saved, err := paths.LoadNetworks(); err == nil {
		clusterCIDRs = slices.Concat(saved.Pods, cfg.Networks().Pods)
	}
	if err := daemon.CheckFencingReset(); err != nil {
		return err
	}
	// A noded that runs on would undo the rest.
	if b, err := exec.CommandContext(ctx, "systemctl", "disable", "--now", "noded.service").CombinedOutput(); err != nil {
		if exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", "noded.service").Run() == nil {
			return fmt.Errorf("stop noded: %w: %s", err, strings.TrimSpace(string(b)))
		}
	}
	_ = exec.CommandContext(ctx, "systemctl", "reset-failed", "noded.service").Run() // it fails where there is no failure to forget
	var errs []error
	step := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", what, err))
			fmt.Fprintf(out, "%s: failed: %v\n", what, err)
			return
		}
		fmt.Fprintf(out, "%s: done\n", what)
	}
	if err := daemon.PrepareFencingReset(ctx); err != nil {
		return err
	}
	stopErr := stopPods(ctx, cfg.CRIEndpoint, certErr == nil)
	step("stop pods", stopErr)
	if err := bootstrap.ReportStopped(ctx, paths); err != nil && !errors.Is(err, os.ErrNotExist) {
		fmt.Fprintf(out, "cannot notify the cluster; it will detect within a minute that this node has stopped: %v\n", err)
	}
	step("remove volumes", removeVolumes(cfg))
	step("release local PersistentVolumes", daemon.ResetStorage(ctx, cfg, clear, out))
	step("release LoadBalancer IPs", daemon.ResetBalancers(cfg))
	step("remove device plugin sockets", daemon.ResetDevices())
	step("remove containerd's registry mirror configuration", daemon.ResetSupply())
	step("remove chrony's configuration for the cluster", timesync.Local().Reset(ctx, "noded"))
	step("remove Service rules", cleanRules(ctx, cfg))
	// Pods that still run keep their isolation, and the runtime needs the CNI configuration and plugins to stop them later.
	if stopErr == nil {
		step("stop the fencing agent", daemon.ResetFencing(ctx))
		step("stop the standby", daemon.ResetStandby(ctx))
		step("remove NetworkPolicy rules", guard.Remove())
		step("remove bandwidth limits", bandwidth.Reset())
		step("remove the pod network", errors.Join(network.ResetCluster(cfg.Network.CNIConfDir, clusterCIDRs), network.RemovePluginLinks(cfg.Network.CNIBinDirs)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("the node's state is kept, because some steps failed: fix the cause and run `noded reset` again: %w", err)
	}
	step("remove pod logs", removeLogs())
	step("remove cgroups", errors.Join(cgroups.StopSlices(), removeCgroups("/sys/fs/cgroup")))
	left, err := removeState(cfg)
	step("remove state", err)
	if err == nil { // else the rest of it says still that this host is a node
		step("remove the join record", bootstrap.ForgetJoined(cfg.Dir))
		// This comes last, because the previous configuration may disable CRI, which a repeated reset of a node needs.
		step("restore containerd's configuration", restoreContainerd(ctx, out))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if sitebackup.HasOnSiteCopy(cfg.StateDir) {
		fmt.Fprintf(out, "backups of the cluster's volumes are kept in %s: delete that directory before this host joins another cluster\n", filepath.Join(cfg.StateDir, sitebackup.OnSiteDir))
	}
	if len(left) > 0 {
		fmt.Fprintf(out, "kept in %s, because noded did not create it: %s\n", cfg.StateDir, strings.Join(left, ", "))
	}
	if clone {
		fmt.Fprintf(out, "this host is no longer a clone of node %s; do not delete that Node, which belongs to the original host\n", name)
		return nil
	}
	fmt.Fprintf(out, "this host is no longer a node; on a peer, run: kubectl delete node %s\n", name)
	return nil
}

// restoreContainerd gives containerd the configuration that it had before the join. Other programs' containers keep
// running during the restart.
func restoreContainerd(ctx context.Context, progress io.Writer) error {
	saved, err := bootstrap.RestoreContainerdConfig(bootstrap.ContainerdConfigFile)
	if err != nil || saved == "" {
		return err
	}
	fmt.Fprintf(progress, "noded's containerd configuration, with any edits, is kept as %s\n", saved)
	if exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", "containerd.service").Run() != nil {
		return nil
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "restart", "containerd.service").CombinedOutput(); err != nil {
		return fmt.Errorf("restart containerd: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

// dialRuntime returns nil where no runtime is installed any more.
func dialRuntime(endpoint string) (*cri.Client, error) {
	if path, ok := strings.CutPrefix(endpoint, "unix://"); ok {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return nil, nil
		}
	}
	return cri.Dial(endpoint)
}

func stopPods(ctx context.Context, endpoint string, joined bool) error {
	rt, err := dialRuntime(endpoint)
	if rt == nil { // no runtime, no pods
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	err = nodeagent.RemoveAllPods(ctx, rt, 30*time.Second)
	if status.Code(err) == codes.Unimplemented && !joined { // Docker's default configuration, which an earlier reset restored, disables CRI.
		return nil
	}
	return err
}

// removeVolumes takes down the volumes of all pods, which have ended.
func removeVolumes(cfg config.Config) error {
	rt, err := dialRuntime(cfg.CRIEndpoint)
	if err != nil {
		return err
	}
	var mounter volumes.Images
	if rt != nil {
		mounter = images.NewMounter(rt, rt.Conn())
	}
	m := volumes.New(filepath.Join(cfg.StateDir, "pods"), nil, mounter, nil, slog.Default(), daemon.VolumeKindsForCleanup(cfg, slog.Default())...)
	m.KubeletPods = daemon.KubeletPods
	var errs []error
	for _, uid := range m.Pods() {
		errs = append(errs, m.Release(context.Background(), uid))
	}
	return errors.Join(errs...)
}

func cleanRules(ctx context.Context, cfg config.Config) error {
	o := daemon.PlaneOptions(cfg, nil, slog.Default())
	b, err := modes.Open(o)
	if err != nil {
		return err
	}
	errs := []error{b.Cleanup(ctx), b.Close()}
	others, err := modes.Others(o)
	errs = append(errs, err)
	for _, b := range others {
		errs = append(errs, b.Cleanup(ctx), b.Close())
	}
	return errors.Join(errs...)
}

// removeLogs empties the two directories that hold pods' logs and links to them, and removes the logs of ended containers.
func removeLogs() error {
	return errors.Join(empty("/var/log/pods"), empty("/var/log/containers"), os.RemoveAll(podlogsnode.Dir("/var/log/pods")))
}

// removeCgroups removes what is left of the pods' control groups in every
// hierarchy; all are empty once the pods are stopped.
func removeCgroups(root string) error {
	var errs []error
	for _, pattern := range []string{"kubepods", "kubepods.slice", "*/kubepods", "*/kubepods.slice"} {
		tops, err := filepath.Glob(filepath.Join(root, pattern))
		errs = append(errs, err)
		for _, top := range tops {
			var dirs []string
			if err := filepath.WalkDir(top, func(p string, e os.DirEntry, err error) error {
				if err == nil && e.IsDir() {
					dirs = append(dirs, p)
				}
				return nil
			}); err != nil {
				errs = append(errs, err)
			}
			for i := len(dirs) - 1; i >= 0; i-- {
				if err := os.Remove(dirs[i]); err != nil && !errors.Is(err, os.ErrNotExist) {
					errs = append(errs, err)
				}
			}
		}
	}
	return errors.Join(errs...)
}

// ownState are the names in the state directory that noded makes, but for the image
// archives: those are the operator's. packaging/deb/noded.postrm has them too.
var ownState = []string{"ca.crt", "pki", "peers.json", "networks.json", "security.json", "dns.json", "dns-settings.json", "site-settings.json", "log-forwarding.json", "announced.json", "bgp.json", "hosts.json", "policies.json", "device-plugins.json", "imported-images.json", "pulled-images.json", "fencing", "backup-hooks", "backup-tmp", "pods", nodeagent.OutcomesDir, server.Checkpoints, dra.Folder, pools.Record}

// removeState removes what noded made in the state directory, and returns the names
// of what else is there: stateDir may be a directory with other things in it.
func removeState(cfg config.Config) (left []string, err error) {
	entries, err := os.ReadDir(cfg.StateDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, e := range entries {
		p := filepath.Join(cfg.StateDir, e.Name())
		own := slices.ContainsFunc(ownState, func(n string) bool {
			return e.Name() == n || strings.HasPrefix(e.Name(), "."+n+".") || e.Name() == n+".tmp" // half written
		})
		if !own {
			if p != filepath.Clean(cfg.ImagesDir) && e.Name() != pools.Folder && e.Name() != sitebackup.OnSiteDir {
				left = append(left, e.Name())
			}
			continue
		}
		// A disk that the operator mounted there, or a link to one, stays; what is on it goes.
		mounted, err := mounts.Is(p)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if mounted || e.Type()&os.ModeSymlink != 0 {
			errs = append(errs, empty(p))
			continue
		}
		errs = append(errs, mounts.Remove(p))
	}
	return left, errors.Join(errs...)
}

// empty removes what is in dir.
func empty(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		errs = append(errs, mounts.Remove(filepath.Join(dir, e.Name())))
	}
	return errors.Join(errs...)
}
