package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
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
			cfg, path := peer.Default(), ""
			if !defaults {
				path = f.config
				_, err := os.Stat(path)
				if check && err != nil && path != peer.DefaultConfigPath {
					return fmt.Errorf("read configuration: %w", err)
				}
				if cfg, err = f.load(); err != nil {
					return err
				}
			}
			if check {
				return daemon.CheckConfig(cfg, path)
			}
			if err := yamlfile.CheckFiles(path); err != nil {
				return err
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

// checkEnrollment is for the commands that end by starting the service. They must not change the host or the cluster if
// the configuration would prevent that start.
func (f *flags) checkEnrollment(cfg peer.Config) error {
	if os.Geteuid() != 0 { // The commands tell other users that they need root.
		return nil
	}
	return daemon.CheckConfigForEnrollment(cfg, f.config)
}

// checkInit is like checkEnrollment for a new cluster.
func (f *flags) checkInit(cfg peer.Config, emulatedVersion string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return daemon.CheckConfigForInit(cfg, f.config, emulatedVersion)
}

// withoutMissingKeys omits an encryption configuration that does not exist yet, because a join or a restore installs it.
func withoutMissingKeys(cfg peer.Config) peer.Config {
	if _, err := os.Stat(cfg.EncryptionConfig); errors.Is(err, os.ErrNotExist) {
		cfg.EncryptionConfig = ""
	}
	return cfg
}
