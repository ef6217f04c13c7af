package main

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/application"
)

func applicationCommand() *cobra.Command {
	var r application.Recipe
	var dir string
	c := cli.Exporting(&cobra.Command{
		Use:   "application --name NAME --version VERSION SOURCE",
		Short: "Build a Debian package from manifests and images",
		Long: `Build NAME_VERSION_all.deb and print its path. SOURCE is a Helm chart, a
kustomization, or a file or directory of manifests. Installing the package on a
peer adds its images to the supply and applies its manifests.`,
		Example: `  # Package manifests and an archive from docker save
  tripod-pack application --name shop --version 1.0 --image web.tar shop.yaml

  # Package a Helm chart and pull its images
  tripod-pack application --name shop --version 1.0 --values values.yaml --pull ./chart`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if r.Name == "" || r.Version == "" {
				return errors.New("a package needs --name and --version")
			}
			if r.Date, err = pack.Date(); err != nil {
				return err
			}
			r.Source, r.Kubernetes = args[0], kubernetesVersion()
			r.Notice = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
			file, err := application.Make(c.Context(), r, cmp.Or(dir, "."))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), file)
			return err
		},
	})
	f := c.Flags()
	f.StringVar(&r.Name, "name", "", "name of the package and the application (required)")
	f.StringVar(&r.ReleaseName, "release-name", "", "the Helm release name of a chart (default: --name)")
	f.DurationVar(&r.HookTimeout, "hook-timeout", 0, "how long each hook of a chart may run (default 5m)")
	f.StringVar(&r.Version, "version", "", "package version, such as 1.0 (required)")
	f.StringVar(&r.Namespace, "namespace", "", "namespace for objects that specify none; it is created if necessary")
	f.BoolVar(&r.Privileged, "privileged", false, "exempt the --namespace from Pod Security, for pods that are privileged or use hostPath or the host's network")
	f.StringArrayVar(&r.Values, "values", nil, "Helm values file (repeatable)")
	f.StringArrayVar(&r.Set, "set", nil, "Helm value as KEY=VALUE (repeatable)")
	f.StringArrayVar(&r.APIVersions, "api-version", nil, "additional GROUP/VERSION[/KIND] for the chart's .Capabilities.APIVersions (repeatable)")
	f.StringArrayVar(&r.Images, "image", nil, "image archive to include (repeatable)")
	f.StringArrayVar(&r.SkipImages, "skip-image", nil, "image name in the manifests that is neither required nor pulled, such as a placeholder (repeatable)")
	f.BoolVar(&r.Pull, "pull", false, "pull images that are not in an --image archive from their registries")
	f.StringArrayVar(&r.Architectures, "arch", nil, "with --pull, the architecture to pull: amd64 or arm64 (default: both)")
	cli.CompleteFlag(c, "arch", cli.Values("amd64", "arm64"))
	f.BoolVar(&r.WithoutImages, "without-images", false, "omit images that are not in an --image archive; the cluster must already have them")
	f.StringVar(&r.Inventory, "inventory", "", "file with a site's inventory; its images need no archive, and an update bundle can omit the package's layers")
	f.StringArrayVar(&r.Depends, "depends", nil, "Debian package dependency, such as 'db (>= 2)' (repeatable)")
	f.StringVarP(&dir, "output", "o", "", "directory to write the package to (default: the current directory)")
	return c
}

// kubernetesVersion returns the Kubernetes version of this release. It is derived from the k8s.io/api module, whose
// v0.37.2 corresponds to 1.37.2.
func kubernetesVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "k8s.io/api" {
				return "1" + strings.TrimPrefix(cmp.Or(m.Replace, m).Version, "v0")
			}
		}
	}
	return "unknown"
}
