package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func storageDiskCommand() *cobra.Command {
	c := &cobra.Command{Use: "disk", Short: "Manage the disks of Ceph", Example: "  controld storage disk add server1 /dev/sdb"}
	c.AddCommand(storageDiskAddCommand(), storageDiskRemoveCommand(), cli.Reporting(&cobra.Command{
		Use:     "list",
		Short:   "List the disks of Ceph",
		Long:    "List the disks of Ceph. The exit code is 2 if the state of a disk is not verified.",
		Example: "  controld storage disk list",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			status, err := hostapi.Call(c.Context(), admin, cephapi.StatusRoute, hostapi.None{})
			switch {
			case err != nil:
				return err
			case !status.Connected:
				return errors.New("the cluster has no Ceph: run `controld storage enable`")
			case len(status.Disks) == 0 && (status.Health == "" || status.Bytes > 0 || status.DisksWarning != ""):
				return errors.New(strings.Join(status.Warnings, "\n"))
			}
			if err := cli.Print(c, status.Disks, func(w io.Writer) error { return printCephDisks(w, status.Disks) }); err != nil {
				return err
			}
			if status.DisksWarning != "" {
				return cli.Exit(cli.ExitDegraded, errors.New(status.DisksWarning))
			}
			return nil
		},
	}))
	return c
}

func printCephDisks(w io.Writer, all []cephapi.Disk) error {
	t := cli.NewTable(w, "ID", "HOST", "DEVICE", "STATE", "SIZE", "USED")
	for _, d := range all {
		state := map[bool]string{true: "up", false: "down"}[d.Up] + map[bool]string{true: "", false: ", out"}[d.In]
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%s\n", d.ID, cmp.Or(d.Host, "-"), cmp.Or(d.Device, "-"), state, disks.Bytes(d.Bytes), disks.Bytes(d.UsedBytes))
	}
	return t.Flush()
}

func storageDiskAddCommand() *cobra.Command {
	var memory string
	c := cli.Disruptive(&cobra.Command{
		Use:   "add NODE DEVICE",
		Short: "Give an empty disk to Ceph",
		Long: `Create an OSD on an empty disk of any node. A disk that holds anything is
refused. For a trial, DEVICE can be a sparse file of at least 5 GiB. The change
continues if the command is interrupted. Run the command again to follow it.`,
		Example:           "  controld storage disk add server1 /dev/sdb",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			bytes, err := resource.ParseQuantity(memory)
			if err != nil {
				return fmt.Errorf("invalid --memory %q: use a size such as 4Gi", memory)
			}
			return changeStorage(c, cephapi.AddDiskRoute, cephapi.AddDiskRequest{Node: args[0], Device: args[1], Memory: bytes.Value()},
				fmt.Sprintf("Ceph will use all of %s on %s, and %s of that node's memory.", args[1], args[0], disks.Bytes(bytes.Value())), "The disk is in use.")
		},
	})
	c.Flags().StringVar(&memory, "memory", "4Gi", "the memory for the disk's daemon, which the node reserves; at least 1Gi")
	cli.CompleteFlag(c, "memory", cli.Values())
	return c
}

func storageDiskRemoveCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "remove ID",
		Short: "Move a disk's data elsewhere, and remove the disk from Ceph",
		Long: `Wait until all data has three copies without a disk, and then remove it. The disk
may have failed. It is not erased. Add its replacement first. The removal
continues if the command is interrupted. Run the command again to follow it, or
see "controld status" for how to cancel it. The exit code is 2 if there is a
warning.`,
		Example:           "  controld storage disk remove 2",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := strconv.Atoi(strings.TrimPrefix(args[0], "osd."))
			if err != nil {
				return fmt.Errorf("invalid disk ID %q: see `controld storage disk list`", args[0])
			}
			return changeStorage(c, cephapi.RemoveDiskRoute, cephapi.RemoveDiskRequest{ID: id},
				fmt.Sprintf("Ceph will move all data off the disk %d, which can take hours, and then stop using it.", id), "Ceph no longer uses the disk. It still has old data: erase it before it leaves the site.")
		},
	})
}
