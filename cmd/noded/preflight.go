package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

func preflightCommand(load func() (config.Config, error)) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "preflight [HOST[:PORT]]",
		Short: "Check whether this host can be a node",
		Long: `Check the operating system, kernel, clock, disks, ports, networks and containerd,
and print the fix for each problem. The command changes nothing, and works before
and after the host has joined.

HOST is any peer. Before the host has joined, it is needed to check the node's
address, the clock offset and the proxy settings.

The exit status is 1 if a check failed. Warnings do not affect it.`,
		Example: `  noded preflight 192.0.2.11
  noded preflight -o json`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if os.Geteuid() != 0 {
				return errors.New("noded preflight must run as root: use sudo")
			}
			cfg, err := load()
			if err != nil {
				return health.Report{health.CheckConfiguration.Fail(err.Error(), "correct noded.yaml")}.Print(cmd.OutOrStdout(), cli.Format(cmd))
			}
			cluster := bootstrap.Paths{Root: cfg.StateDir}.SavedCluster()
			if len(args) > 0 {
				peer, err := peerArgument(args[0])
				if err != nil {
					return err
				}
				cluster.Peers = []string{peer}
			}
			report := daemon.Preflight{Config: cfg, Cluster: cluster}.All(cmd.Context())
			return append(report, checkNodeName(cfg)).Print(cmd.OutOrStdout(), cli.Format(cmd))
		},
	})
	return c
}

// peerArgument returns HOST:PORT. It also accepts the argument of `noded join`, and keeps the token out of errors and DNS
// queries.
func peerArgument(argument string) (string, error) {
	host := argument[strings.LastIndex(argument, "@")+1:]
	if strings.HasPrefix(host, "tripod1.node.") || strings.HasPrefix(host, "tripod1.peer.") {
		return "", errors.New("the argument is a token: pass the address of a peer instead")
	}
	return peers.Normalize(host)
}

// checkNodeName only warns, because `noded join --node-name` can give another name.
func checkNodeName(cfg config.Config) health.Result {
	name, err := nodeName("", cfg)
	if pair, loadErr := (bootstrap.Paths{Root: cfg.StateDir}).LoadClient(); loadErr == nil {
		name, err = bootstrap.NodeName(pair)
	}
	if err != nil || len(validation.IsDNS1123Subdomain(name)) > 0 {
		return health.CheckName.Warn(fmt.Sprintf("%q is not a valid node name", name), "set a DNS name with hostnamectl, or join with --node-name")
	}
	return health.CheckName.Pass("the node's name is " + name)
}
