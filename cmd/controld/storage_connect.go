package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func storageConnectCommand() *cobra.Command {
	var request cephapi.ConnectRequest
	var keyring string
	c := cli.Disruptive(&cobra.Command{
		Use:   "connect MONITOR...",
		Short: "Keep volumes on an existing Ceph cluster",
		Long: `Create the StorageClass replicated for a pool of an existing Ceph cluster, and the
class shared for one of its file systems. A monitor is an IP address with an
optional port, by default 3300. Every peer needs the package ceph-common. The
command installs Ceph's client on all nodes. Run it again to change the key.

It refuses a file system while Ceph has settings that put shared volumes at
risk, and prints the commands that change them. The exit code is 2 if there is a
warning.`,
		Example:           "  controld storage connect --keyring tripod.keyring --pool kube --file-system kubefs 192.0.2.1",
		ValidArgsFunction: cli.Values(),
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, monitors []string) (err error) {
			if request.Monitors, err = cephapi.ParseMonitors(splitAtCommas(monitors)); err != nil {
				return err
			}
			if request.BlockPool+request.FileSystem == "" || keyring == "" {
				return fmt.Errorf("give --keyring, and at least one of --pool and --file-system")
			}
			if request.User, request.Key, err = cephapi.ReadKeyring(keyring); err != nil {
				return err
			}
			return changeStorage(c, cephapi.ConnectRoute, request, "The peers will store the key of client."+request.User+", and all nodes will get Ceph's client.",
				"The cluster is connected to Ceph: see `kubectl get storageclasses`.")
		},
	})
	c.Flags().StringVar(&keyring, "keyring", "", "the file with the user and its key, as written by \"ceph auth get\"")
	c.Flags().StringVar(&request.BlockPool, "pool", "", "the name of the RBD pool for the class replicated")
	c.Flags().StringVar(&request.FileSystem, "file-system", "", "the name of the CephFS file system for the class shared")
	c.Flags().BoolVar(&request.TakeOver, "take-over", false, "use a Ceph cluster whose earlier Tripod cluster is gone")
	cli.CompleteFlag(c, "keyring", cli.Files)
	cli.CompleteFlag(c, "pool", cli.Values())
	cli.CompleteFlag(c, "file-system", cli.Values())
	return c
}

func storageDisconnectCommand() *cobra.Command {
	return cli.Disruptive(&cobra.Command{
		Use:   "disconnect",
		Short: "Stop using the Ceph cluster",
		Long: `Delete the StorageClasses of Ceph, and forget its key. No PV may use it. Ceph
itself keeps running, and keeps its data. The exit code is 2 if there is a
warning.`,
		Example: "  controld storage disconnect",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return changeStorage(c, cephapi.DisconnectRoute, hostapi.None{},
				"The StorageClasses of Ceph will be deleted, and upgrades will no longer ask Ceph before they stop a host.", "The cluster is disconnected from Ceph.")
		},
	})
}
