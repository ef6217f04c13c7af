package main

import (
	"github.com/spf13/cobra"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane"
	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func configCommand(f *flags) *cobra.Command {
	var defaults, check bool
	c := cli.Reporting(&cobra.Command{
		Use:   "config",
		Short: "Print or validate the configuration",
		Long: `Print the configuration file merged with the defaults. controld uses these
values at its next start.`,
		Example: `  controld config
  controld config --check`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg := peer.Default()
			if !defaults {
				var err error
				if cfg, err = f.load(); err != nil {
					return err
				}
			}
			if check {
				return controlplane.CheckConfig(cfg)
			}
			b, err := yaml.Marshal(cfg)
			if err != nil {
				return err
			}
			return cli.Print(c, cfg, cli.Text("%s", b))
		},
	})
	c.Flags().BoolVar(&defaults, "defaults", false, "print the built-in defaults and ignore the file")
	c.Flags().BoolVar(&check, "check", false, "only validate the file: print nothing, and fail if it is invalid")
	return c
}
