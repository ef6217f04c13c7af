package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

func configCommand(f *flags) *cobra.Command {
	var defaults, check bool
	c := cli.Reporting(&cobra.Command{
		Use:   "config",
		Short: "Print or validate the configuration",
		Long: `Print the values that apply on this peer: its configuration file, merged with
the site's settings and the defaults. A comment marks each value that comes from
the site, and says if a line in the file does not apply.`,
		Example: `  controld config
  controld config --check`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			effective, path := siteconfig.Effective{Config: peer.Default()}, ""
			if !defaults {
				path = f.config
				_, err := os.Stat(path)
				if check && err != nil && path != peer.DefaultConfigPath {
					return fmt.Errorf("read configuration: %w", err)
				}
				if effective, err = f.loadEffective(); err != nil {
					return err
				}
			}
			if check {
				return errors.Join(daemon.CheckConfig(effective.Config, path), checkGates(c.ErrOrStderr(), effective))
			}
			if err := yamlfile.CheckFiles(path); err != nil {
				return err
			}
			if effective.StateErr != nil {
				c.PrintErrf("warning: the site's values may differ from these, because this peer's copy cannot be read: %v\n", effective.StateErr)
			}
			text, err := annotatedConfig(effective)
			if err != nil {
				return err
			}
			return cli.Print(c, effective.Config, cli.Text("%s", text))
		},
	})
	c.Flags().BoolVar(&defaults, "defaults", false, "print the built-in defaults and ignore the file")
	c.Flags().BoolVar(&check, "check", false, "only validate the file: print nothing, and fail if it is invalid")
	c.AddCommand(configExportCommand(f), configDiffCommand(f), configApplyCommand(f), configSchemaCommand())
	return c
}

// checkGates refuses the feature gates that Tripod would not follow. If the cluster already has them, it only warns,
// because a reload begins with this check, and must remain possible for the other keys.
func checkGates(warnings io.Writer, effective siteconfig.Effective) error {
	const key = "featureGates"
	err := daemon.CheckIgnoredGates(effective.Config)
	_, identityErr := peer.ReadIdentity(effective.Config.StateDir)
	isNew := errors.Is(identityErr, peer.NoIdentity) || !effective.Stored.Get(key).Equal(effective.Wanted.Get(key))
	if err == nil || isNew {
		return err
	}
	fmt.Fprintf(warnings, "warning: %v\n", err)
	return nil
}

// annotatedConfig returns the configuration as YAML, with a comment before each key whose value has an origin to explain.
func annotatedConfig(effective siteconfig.Effective) (string, error) {
	plain, err := yaml.Marshal(effective.Config)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	if f := effective.Failure; f != nil {
		fmt.Fprintf(&text, "# The change of %s was taken back, because peer %s did not serve with it:\n#   %s\n",
			strings.Join(f.Keys, ", "), f.Peer, strings.Join(strings.Fields(f.Reason), " "))
	}
	unprinted := siteconfig.Keys()
	for line := range strings.Lines(string(plain)) {
		if key, _, _ := strings.Cut(line, ":"); slices.Contains(unprinted, key) {
			unprinted = slices.DeleteFunc(unprinted, func(other string) bool { return other == key })
			if origin := effective.Origin(key); origin != "" {
				fmt.Fprintf(&text, "# %s\n", origin)
			}
		}
		text.WriteString(line)
	}
	for _, key := range unprinted { // The encoder omits empty values.
		if origin := effective.Origin(key); origin != "" {
			fmt.Fprintf(&text, "# %s\n%s: %s\n", origin, key, effective.Wanted.Get(key).Value)
		}
	}
	return text.String(), nil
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
