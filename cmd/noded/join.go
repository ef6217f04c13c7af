package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/noded"
	"github.com/tripod-cluster/tripod/pki"
)

func joinCommand(load func() (config.Config, error)) *cobra.Command {
	var force, noStart bool
	var name string
	var wait time.Duration
	c := &cobra.Command{
		Use:   "join TOKEN@HOST[:PORT]",
		Short: "Join this host to a cluster as a node",
		Long: "Join this host to a cluster and wait until the node is Ready. HOST is any peer.\n" +
			"To get TOKEN@HOST, run `controld token --role node` on a peer. If the argument\n" +
			"is \"-\", it is read from standard input.\n\n" +
			"The host is not changed until the cluster has issued the node's certificate. If\n" +
			"the command is interrupted, run it again to resume.",
		Example: `  # Use the token that controld token printed
  noded join tripod1.node.ID.SECRET.HASH@192.0.2.11`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			line := args[0]
			if line == "-" {
				if _, err := fmt.Fscan(cmd.InOrStdin(), &line); err != nil {
					return fmt.Errorf("read TOKEN@HOST from standard input: %w", err)
				}
			}
			token, server, err := pki.ParseToken(line)
			if err != nil {
				return err
			}
			cfg, err := load()
			if err = errors.Join(err, cfg.Doubts); err != nil {
				return err
			}
			if name == "" {
				name = cfg.NodeName
			}
			if name == "" {
				h, err := os.Hostname()
				if err != nil {
					return fmt.Errorf("read the host name: %w: give --node-name", err)
				}
				name = strings.ToLower(h)
			}
			if cfg.NodeName != "" && name != cfg.NodeName {
				return fmt.Errorf("--node-name %s contradicts nodeName %s in the configuration: give one of them", name, cfg.NodeName)
			}
			if err := noded.Check(cfg); err != nil {
				return err
			}
			o := bootstrap.Options{
				Running: func(ctx context.Context) (bootstrap.Running, error) {
					s, err := noded.GetStatus(ctx)
					return bootstrap.Running{Changed: s.Changed, Absent: s.Absent}, err
				},
				Token: token, Server: server, NodeName: name, Root: cfg.StateDir, Config: cfg.Dir, Force: force,
				CRIEndpoint: cfg.CRIEndpoint, CNIBinDirs: cfg.Network.CNIBinDirs, CNIConfDir: cfg.Network.CNIConfDir,
				SandboxImage: cfg.SandboxImage, CgroupDriver: cfg.CgroupDriver,
				APIAddress: cfg.APIAddress(), HealthAddress: cfg.HealthAddress(), ReadyTimeout: wait, Out: cmd.OutOrStdout(),
			}
			if noStart {
				o.Unit = "-"
			}
			return bootstrap.Join(cmd.Context(), o)
		},
	}
	f := c.Flags()
	f.StringVar(&name, "node-name", "", "name of the node (default: nodeName in the configuration, or the host name)")
	f.BoolVar(&force, "force", false, "join even if this host is already a node or its name appears to be in use")
	f.BoolVar(&noStart, "no-start", false, "prepare everything, but do not enable and start noded")
	f.DurationVar(&wait, "wait", 3*time.Minute, "how long to wait for the node to be Ready")
	return c
}
