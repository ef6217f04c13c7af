package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	siteconfignode "github.com/tripod-cluster/tripod/features/siteconfig/node"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// configResult is the output of `noded config -o json`.
type configResult struct {
	config.Config
	// Sources says where the keys without their default have their values from, if the site has settings for this node.
	Sources map[string]string `json:"sources,omitempty"`
}

func configCommand(load func() (config.Config, error)) *cobra.Command {
	var defaults, check bool
	c := cli.Reporting(&cobra.Command{
		Use:   "config",
		Short: "Print or validate the configuration",
		Long: `Print the configuration file merged with the site's settings and the defaults.
noded uses these values at its next start. If the site has settings for this
node, comments at the end say where each value comes from.`,
		Example: `  noded config
  noded config --check`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			result := configResult{Config: config.Default()}
			if !defaults {
				file, err := load()
				if err != nil {
					return err
				}
				// noded also starts without the site's settings if it cannot read them.
				if result.Config, result.Sources, err = siteconfignode.Effective(file); err != nil && !check {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: the values below lack the site's settings: %v\n", err)
				}
			}
			if check {
				return daemon.CheckStart(result.Config)
			}
			b, err := result.YAML()
			if err := errors.Join(result.Doubts, err); err != nil {
				return err
			}
			return cli.Print(cmd, result, cli.Text("%s%s", b, describeSources(result.Sources)))
		},
	})
	c.Flags().BoolVar(&defaults, "defaults", false, "print the built-in defaults and ignore the file")
	c.Flags().BoolVar(&check, "check", false, "only validate the file: print nothing, and fail if it is invalid")
	return c
}

// describeSources returns YAML comments.
func describeSources(sources map[string]string) string {
	if len(sources) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString("\n# Where the values come from. All other keys have their defaults.\n")
	for _, key := range slices.Sorted(maps.Keys(sources)) {
		fmt.Fprintf(&text, "#   %s: %s\n", key, sources[key])
	}
	return text.String()
}
