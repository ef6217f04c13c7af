package main

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/pack"
	"github.com/tripod-cluster/tripod/pack/application"
)

func applicationCommand() *cobra.Command {
	var r application.Recipe
	var dir string
	c := &cobra.Command{
		Use:   "application --name NAME --version VERSION SOURCE",
		Short: "Make a Debian package of a Helm chart, a kustomization or plain YAML, and of its images", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if r.Name == "" || r.Version == "" {
				return errors.New("a package needs --name and --version")
			}
			if r.Date, err = pack.Date(); err != nil {
				return err
			}
			r.Source, r.Kubernetes = args[0], kubernetes()
			r.Notice = func(text string) { fmt.Fprintln(c.ErrOrStderr(), text) }
			file, err := application.Make(c.Context(), r, cmp.Or(dir, "."))
			if err == nil {
				fmt.Fprintln(c.OutOrStdout(), file)
			}
			return err
		},
	}
	f := c.Flags()
	f.StringVar(&r.Name, "name", "", "of the package and of the application")
	f.StringVar(&r.ReleaseName, "release-name", "", "the Helm release name of a chart (default: --name)")
	f.DurationVar(&r.HookTimeout, "hook-timeout", 0, "how long each hook of a chart may run (default 5m)")
	f.StringVar(&r.Version, "version", "", "of the package, such as 1.0")
	f.StringVar(&r.Namespace, "namespace", "", "for objects that name none; it is made")
	f.StringArrayVar(&r.Values, "values", nil, "a file of values for a chart (repeat)")
	f.StringArrayVar(&r.Set, "set", nil, "KEY=VALUE for a chart (repeat)")
	f.StringArrayVar(&r.APIVersions, "api-version", nil, "GROUP/VERSION[/KIND] that the site serves beside Tripod's own, for a chart that asks (repeat)")
	f.StringArrayVar(&r.Images, "image", nil, "an archive of images (repeat)")
	f.BoolVar(&r.Pull, "pull", false, "fetch the images that no archive has from their registries")
	f.StringArrayVar(&r.Architectures, "arch", nil, "pull for amd64 or arm64 alone")
	f.BoolVar(&r.WithoutImages, "without-images", false, "the site has the images that no archive has")
	f.StringArrayVar(&r.Depends, "depends", nil, "another package that it needs, such as 'db (>= 2)' (repeat)")
	f.StringVarP(&dir, "output", "o", "", "the directory for the package (default: this one)")
	return c
}

// kubernetes is the version that this program's controld serves: the module of its API is v0.37.2 for 1.37.2.
func kubernetes() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "k8s.io/api" {
				return "1" + strings.TrimPrefix(cmp.Or(m.Replace, m).Version, "v0")
			}
		}
	}
	return "unknown"
}
