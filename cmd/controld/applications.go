package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/appinstall"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func applicationsCommand(f *flags) *cobra.Command {
	var noHooks bool
	c := cli.Reporting(&cobra.Command{
		Use:   "applications",
		Short: "List applications and their state",
		Long: `List the applications that the cluster deploys from the peers' manifest
directories, with their state and the peers on which each is installed. The
directory is /var/lib/controld/applications by default.

The exit code is 2 if a peer did not answer.`,
		Example: `  controld applications
  controld applications -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, applications.AllPeersRoute, hostapi.None{})
			if errors.Is(err, hostapi.ErrUnsupported) { // The daemon still runs 0.2.0.
				status.Applications, err = listApplications(c.Context())
			}
			if err != nil {
				return err
			}
			for _, name := range slices.Sorted(maps.Keys(status.Unanswered)) {
				c.PrintErrf("warning: the files on peer %s were not checked: %s\n", name, status.Unanswered[name])
			}
			if err := cli.Print(c, status.Applications, func(w io.Writer) error { return printApplications(w, status.Applications) }); err != nil {
				return err
			}
			if len(status.Unanswered) > 0 {
				return cli.Exit(cli.ExitDegraded, errors.New("the list may lack broken files, because a peer did not answer: see `controld status`"))
			}
			return nil
		},
	})
	cli.AddExplicitForm(c, "list", "  controld applications list -o json")
	c.AddCommand(cli.Changing(&cobra.Command{
		Use:   "install NAME DIRECTORY",
		Short: "Install an application from a directory",
		Long: `Add the image archives in DIRECTORY/images to the supply, apply
DIRECTORY/manifests.yaml, and wait until it is applied. An application package
runs this command when it is installed.`,
		Example:           "  controld applications install shop /usr/share/tripod/applications/shop",
		ValidArgsFunction: cli.Positional(completeApplications, cli.Files),
		Args:              cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			installer, err := newInstaller(c, f, args[0])
			if err != nil {
				return err
			}
			return installer.Install(c.Context(), args[1])
		},
	}))
	remove := cli.Disruptive(&cobra.Command{
		Use:   "remove NAME",
		Short: "Remove an application from this peer",
		Long: `Remove the application's manifests from this peer. When no peer has them any
more, the cluster deletes the application's objects, except for namespaces, PVCs,
CRDs and objects that another application has. Files that no package installed
are moved to a hidden directory beside them.

Deleting or renaming a manifest file deletes no object: run this command
afterwards. An application package runs it when it is removed.`,
		Example: `  controld applications remove shop
  controld applications remove shop --no-hooks`,
		ValidArgsFunction: cli.Positional(completeApplications),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			installer, err := newInstaller(c, f, args[0])
			if err != nil {
				return err
			}
			plan := cli.Plan{Preview: func(out io.Writer) error { return installer.PreviewRemoval(c.Context(), out) }}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			return installer.Remove(c.Context(), noHooks)
		},
	})
	remove.Flags().BoolVar(&noHooks, "no-hooks", false, "skip the delete hooks of the application's Helm chart")
	c.AddCommand(remove, applicationsEndHoldCommand())
	return c
}

func applicationsEndHoldCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "end-hold",
		Short: "Let applications run their Jobs and hooks after a restore",
		Long: `After a restore, the cluster holds back the Jobs and hooks of each version of
an application that may have run already. Run this command when you have
installed all lost versions again. Versions that you install afterwards run
their Jobs and hooks. Jobs that are already held back keep waiting, and a
version that is held stays held if you install it again.`,
		Example: "  controld applications end-hold",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			plan := cli.Plan{Effects: "Versions that you install from now on run their Jobs and hooks, even if those ran before a restore."}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			if _, err := hostapi.Call(c.Context(), admin, applications.EndHoldRoute, hostapi.None{}); err != nil {
				return err
			}
			_, err := fmt.Fprintln(c.OutOrStdout(), "versions that you install from now on run their Jobs and hooks")
			return err
		},
	})
}

func printApplications(w io.Writer, all []applications.Status) error {
	t := cli.NewTable(w, "NAME", "STATE", "OBJECTS", "ON")
	for _, a := range all {
		fmt.Fprintf(t, "%s\t%s\t%d\t%s\n", a.Name, a.State, a.Objects, strings.Join(a.Peers, ","))
	}
	for _, a := range all {
		if note := cmp.Or(a.Problem, a.Waiting); note != "" {
			fmt.Fprintf(t, "\n%s: %s\n", a.Name, note)
		}
		for _, warning := range a.Warnings {
			fmt.Fprintf(t, "\n%s: warning: %s\n", a.Name, warning)
		}
	}
	return t.Flush()
}

func newInstaller(c *cobra.Command, f *flags, name string) (appinstall.Installer, error) {
	cfg, err := f.load()
	return appinstall.Installer{
		Name: name, File: filepath.Join(cfg.ApplicationsDir(), name+".yaml"), Daemon: admin, Out: c.OutOrStdout(),
		AddImages: func(ctx context.Context, archives []string) error {
			// apt has verified the package's signature.
			return addBatchToSupply(ctx, c.OutOrStdout(), intake.Batch{Unsigned: true}, archives...)
		},
	}, errors.Join(err, applications.ValidName(name))
}
