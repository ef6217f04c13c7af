package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
)

func preflightCommand(global *flags) *cobra.Command {
	var cluster clusterFlags
	var tokenFile string
	c := cli.Reporting(&cobra.Command{
		Use:   "preflight [TOKEN@HOST]",
		Short: "Check whether this host can be a control-plane peer",
		Long: "Run the checks of `controld init` or, with a token, those of `controld join`,\n" +
			"and change nothing. Pass the flags that you will pass to that command. On a host\n" +
			"that is a peer already, check the host against that peer's settings instead.\n\n" +
			"The exit code is 1 if a check failed. Warnings do not affect it.",
		Example: `  controld preflight --vip 192.0.2.10
  controld preflight --from site.yaml
  controld preflight --token-file peer.token 192.0.2.11 -o json`,
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			o, _, err := cluster.options(c, global)
			if err != nil {
				return err
			}
			var joinLine string
			if len(args) > 0 || tokenFile != "" {
				for _, flag := range []string{"from", "vip", "service-cidr", "cluster-cidr", "dual-stack", "node-ports", "load-balancer-addresses", "profile", "tls-min-version", "pod-encryption", "api-name", "ca-cert", "service-account-algorithm"} {
					if c.Flags().Changed(flag) {
						return fmt.Errorf("--%s applies only to a new cluster: omit it when you check a join", flag)
					}
				}
				if joinLine, err = jointoken.ReadArgument(args, tokenFile, c.InOrStdin()); err != nil {
					return err
				}
			}
			o.CheckSettings = daemon.CheckFeatureGates
			report, err := enroll.Preflight(c.Context(), o, joinLine)
			if err != nil {
				return err
			}
			if joinLine != "" {
				err = global.checkEnrollment(withoutMissingKeys(o.Config))
			} else {
				err = global.checkInit(o.Config, o.EmulatedVersion)
			}
			if err != nil {
				report = append(report, health.CheckConfiguration.Fail(strings.ReplaceAll(err.Error(), "\n", "; "), "correct controld.yaml or the file that it names"))
			}
			return report.Print(c.OutOrStdout(), cli.Format(c))
		},
	})
	cluster.register(c)
	c.Flags().StringVar(&tokenFile, "token-file", "", jointoken.FileFlagUsage)
	return c
}

func addIgnoredChecksFlag(c *cobra.Command, checks *enroll.IgnoredChecks) {
	c.Flags().Var(checks, "ignore-preflight-errors", "treat failures of these checks as warnings: disk-space or networks, separated by a comma")
	cli.CompleteFlag(c, "ignore-preflight-errors", cli.Values("disk-space", "networks"))
}
