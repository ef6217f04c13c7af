package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func storageCommand() *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "storage",
		Short: "Show the Ceph cluster behind the classes replicated and shared",
		Long: `Show the health, the space and the disks of the Ceph cluster that holds the
volumes of the StorageClasses replicated and shared. The exit code is 2 if there
is a warning.`,
		Example: "  controld storage",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, cephapi.StatusRoute, hostapi.None{})
			if err != nil {
				return err
			}
			if err := cli.Print(c, status, func(w io.Writer) error { return printStorage(w, status) }); err != nil {
				return err
			}
			if len(status.Warnings) > 0 {
				return cli.Exit(cli.ExitDegraded, errors.New("the storage has warnings: see `ceph health detail`"))
			}
			return nil
		},
	})
	cli.AddExplicitForm(c, "status", "  controld storage status -o json")
	c.AddCommand(storageEnableCommand(), storageDiskCommand(), storageConnectCommand(), storageDisconnectCommand())
	return c
}

func printStorage(w io.Writer, s cephapi.Status) error {
	if !s.Connected {
		return cli.Text("The cluster has no Ceph. See `controld storage enable` and `controld storage connect`.\n")(w)
	}
	t := cli.NewTable(w)
	fmt.Fprintf(t, "Ceph cluster:\t%s\nMonitors:\t%s\n", s.FSID, strings.Trim(fmt.Sprint(s.Monitors), "[]"))
	if s.Health != "" {
		fmt.Fprintf(t, "Health:\t%s\nSpace:\t%s of %s used, counting every copy\n", s.Health, disks.Bytes(s.UsedBytes), disks.Bytes(s.Bytes))
	}
	err := t.Flush()
	if len(s.Disks) > 0 {
		fmt.Fprintln(w)
		err = errors.Join(err, printCephDisks(w, s.Disks))
	}
	for _, warning := range s.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	return err
}

// changeStorage confirms a change, prints its progress, and then prints done. A warning makes the exit code 2.
func changeStorage[Request any](c *cobra.Command, route hostapi.Route[Request, hostapi.Raw], request Request, effects, done string) error {
	warned := false
	sent, err := confirmAndSend(c, cli.Plan{Effects: effects}, func(ctx context.Context) (err error) {
		warned, err = cephapi.Change(ctx, admin, route, request, c.OutOrStdout())
		return err
	})
	if !sent {
		return err
	}
	fmt.Fprintln(c.OutOrStdout(), done)
	if warned {
		return cli.Exit(cli.ExitDegraded, errors.New("a part of the change has failed or is not verified: see the warnings above"))
	}
	return nil
}

func storageEnableCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "enable NODE NODE NODE",
		Short: "Set up Ceph on three of the cluster's hosts",
		Long: `Install Ceph, start a monitor, a manager and a metadata server on each of three
nodes, and create the StorageClasses replicated and shared. The packages come
from a bundle that was built with WITH=ceph. Each of the nodes reserves 3 GiB of
memory. Volumes work once three hosts have a disk.

The setup continues if the command is interrupted. Run the command again to
follow it, or to complete it after a failure. To replace a host, name the new
one in its place. The exit code is 2 if there is a warning.`,
		Example:           "  controld storage enable server1 server2 server3",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(3),
		RunE: func(c *cobra.Command, nodes []string) error {
			return changeStorage(c, cephapi.EnableRoute, cephapi.EnableRequest{Nodes: nodes},
				"Ceph's monitors will run on "+strings.Join(nodes, ", ")+" and on no other host, and all nodes will get Ceph's client.",
				"Ceph's monitors are running. `controld storage` shows whether three hosts have a disk, and `controld storage disk add` adds one.")
		},
	})
}
