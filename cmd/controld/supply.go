package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/opencontainers/go-digest"
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/internal/host/osrelease"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// supplyClient returns a client for the local peer's supply. It fails if controld is not running on this host.
func supplyClient(ctx context.Context) (supply.Client, error) {
	_, err := hostapi.Call(ctx, admin, supply.BlobStoreRoute, hostapi.None{})
	return localSupply(), err
}

func localSupply() supply.Client { return supply.Client{HTTP: admin.HTTP(), URL: "http://controld"} }

func supplyCommand(f *flags) *cobra.Command {
	c := cli.Reporting(&cobra.Command{
		Use:   "supply",
		Short: "List the contents of the built-in registry and apt repository",
		Long: `List the images and packages in the supply, which is the container registry and
apt repository that the peers serve. Also show what uses each item, and the disk
space of each peer. The signer is unknown if it was not recorded with the item.

The exit code is 2 if a peer does not answer, or the users cannot be listed.`,
		Example: "  controld supply",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			s, err := supplyStatus(c.Context())
			if err != nil {
				return err
			}
			if err := cli.Print(c, s, func(w io.Writer) error { return printSupply(w, s) }); err != nil {
				return err
			}
			return checkSupplyStatusIsComplete(s)
		},
	})
	cli.AddExplicitForm(c, "list", "  controld supply list -o json")
	c.AddCommand(supplyAddCommand(), supplyInventoryCommand(), supplyKeepCommand(), supplyKeysCommand(f), supplyRemoveCommand())
	return c
}

func supplyRemoveCommand() *cobra.Command {
	var force bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "remove NAME...",
		Short: "Remove unused packages or images",
		Long: `Remove images, or packages given as NAME or NAME_VERSION, from the supply. Items
that are in use or pinned cannot be removed. An image that another stored object
names, such as a ConfigMap or a Helm release, needs --force. NAME/SUITE removes a
package from one suite only, and '*/SUITE' removes all packages of a suite.`,
		Example: `  controld supply remove registry.example.com/shop/web:1.0
  controld supply remove shop_1.0`,
		ValidArgsFunction: completeSupplyItems,
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			client, err := supplyClient(c.Context())
			if err != nil {
				return err
			}
			send := client.Remove
			if force {
				send = client.ForceRemove
			}
			remove := func(ctx context.Context, out io.Writer, verb string) error {
				gone, err := send(ctx, args)
				for _, name := range gone {
					fmt.Fprintln(out, verb, name)
				}
				return err
			}
			plan := cli.Plan{
				Effects: "Hosts can no longer pull or install the removed items.",
				Preview: func(out io.Writer) error {
					return remove(hostapi.WithDryRun(c.Context()), out, "would remove")
				},
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			return remove(c.Context(), c.OutOrStdout(), "removed")
		},
	})
	c.Flags().BoolVar(&force, "force", false, "remove an unused image even if a stored object names it")
	return c
}

func supplyStatus(ctx context.Context) (supply.Status, error) {
	client, err := supplyClient(ctx)
	if err != nil {
		return supply.Status{}, err
	}
	return client.Status(ctx)
}

func checkSupplyStatusIsComplete(s supply.Status) error {
	if s.UsersError != "" {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("cannot tell what uses the items: %s: run this again, or see `controld status`", s.UsersError))
	}
	for _, p := range s.Peers {
		if p.Error != "" {
			return cli.Exit(cli.ExitDegraded, fmt.Errorf("cannot tell what peer %s has: %s: run this again, or see `controld status`", p.Name, p.Error))
		}
	}
	return nil
}

func supplyKeepCommand() *cobra.Command {
	var undo bool
	c := cli.Changing(&cobra.Command{
		Use:   "keep NAME...",
		Short: "Pin packages or images to prevent their garbage collection",
		Long: "Pin images or packages in the supply. Name an image as `controld supply` lists\n" +
			"it or as a pod refers to it. Name a package as NAME_VERSION, or as NAME for all\n" +
			"versions that the supply has now. A pinned image keeps its signatures.",
		Example: `  controld supply keep registry.example.com/shop/web:1.0
  controld supply keep --undo shop_1.0`,
		ValidArgsFunction: completeSupplyItems,
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			client, err := supplyClient(c.Context())
			if err != nil {
				return err
			}
			names, err := client.SetKept(c.Context(), !undo, args)
			verb := "pinned"
			if undo {
				verb = "unpinned"
			}
			for _, name := range names {
				_, _ = fmt.Fprintln(c.OutOrStdout(), verb, name)
			}
			return err
		},
	})
	c.Flags().BoolVar(&undo, "undo", false, "remove the pin")
	return c
}

func printSupply(w io.Writer, s supply.Status) error {
	t := cli.NewTable(w, "KIND", "NAME", "SIZE", "NEEDED BY", "SIGNED BY")
	section := func(i supply.ItemStatus) string {
		if i.Suite == supply.AllSuites {
			return ""
		}
		return i.Suite
	}
	current := ""
	for _, i := range slices.SortedStableFunc(slices.Values(s.Items), func(a, b supply.ItemStatus) int { return cmp.Compare(section(a), section(b)) }) {
		if section(i) != current {
			current = section(i)
			fmt.Fprintf(t, "\nOnly for %s hosts:\n", current)
		}
		if i.HoursLeft > 0 {
			i.NeededBy = fmt.Sprintf("no workload; collectable in %d h", i.HoursLeft)
		}
		if i.Collectable {
			i.NeededBy = "no workload; collectable"
		}
		signer := formatProvenance(i.Provenance)
		if i.SignerRevoked {
			signer += ", revoked"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", i.Kind, i.Name, cli.Mebibytes(i.Size), i.NeededBy, signer)
	}
	fmt.Fprintln(t, "\nPEER\tHAS\tROOM\tLACKS")
	for _, p := range s.Peers {
		if p.Error != "" {
			fmt.Fprintf(t, "%s\t?\t?\t%s\n", p.Name, p.Error)
		} else {
			fmt.Fprintf(t, "%s\t%s\t%s\t%d\n", p.Name, cli.Mebibytes(p.Used), cli.Mebibytes(p.Room), len(p.Lacks))
		}
	}
	return t.Flush()
}

func supplyAddCommand() *cobra.Command {
	var options intake.Batch
	c := cli.Changing(&cobra.Command{
		Use:   "add FILE|DIRECTORY...",
		Short: "Verify packages and images and add them to the supply",
		Long: `Add a bundle, packed or unpacked, or a directory with packages and their signed
apt indexes. Nothing is added unless every file matches its signature. The
command returns when a quorum of the peers has stored everything.

The supply accepts Tripod's packages and the base system's only from
keys of the matching scope, even with --unsigned.

Each host is offered only the packages for its own release. Tripod's packages
and applications are for all releases.

An update bundle is completed from the files that the supply already has. If any
of them is missing, the command names it and adds nothing.

If the command is interrupted, run it again.`,
		Example: `  # Add a signed bundle
  controld supply add site.tar

  # Add an archive from docker save
  controld supply add --unsigned web.tar

  # Add a package for the Debian 13 hosts
  controld supply add --unsigned --suite debian-trixie tool_1.0_amd64.deb`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if err := supply.ValidateSuite(options.Suite); err != nil && c.Flags().Changed("suite") {
				return err
			}
			return addBatchToSupply(c.Context(), c.OutOrStdout(), options, args...)
		},
	})
	c.Flags().BoolVar(&options.Unsigned, "unsigned", false, "also accept packages and image archives that are not signed")
	c.Flags().StringVar(&options.Suite, "suite", "", "release for packages whose repository names none, such as debian-trixie, or all (default: the hosts' release, if they all have the same)")
	return c
}

// addBatchToSupply adds the files at paths. d holds the operator's options.
func addBatchToSupply(ctx context.Context, out io.Writer, d intake.Batch, paths ...string) error {
	client, err := supplyClient(ctx)
	if err != nil {
		return err
	}
	release, _ := osrelease.Read("") // an unknown release matters only if a package needs the default
	d.DefaultSuite = release.Suite()
	d.CheckDefaultSuite = sync.OnceValue(func() error {
		if d.DefaultSuite == "" {
			return errors.New("neither does this host's /etc/os-release")
		}
		return client.CheckSingleRelease(ctx)
	})
	d.Supply = &client
	defer d.Close()
	own, err := client.BlobStoreStatus(ctx)
	if err != nil {
		return fmt.Errorf("nothing was added: read the revoked signing keys: %w", err)
	}
	keys := d.TrustHostKeys(signingkeys.Store{RevokedInCluster: own.SigningKeys.Revoked})
	if own.Error == "" {
		d.Limit = 2*(own.Used+own.Room) + 1<<30 // a compressed bundle may hold compressed archives, and both are expanded
	}
	// Exit directly on an interrupt: reading a large bundle ignores the context, and there is nothing to clean up.
	defer context.AfterFunc(ctx, func() { os.Exit(130) })()
	for _, path := range paths {
		if err := d.Read(ctx, path); err != nil {
			return fmt.Errorf("nothing was added: %w", err)
		}
	}
	for _, key := range keys {
		if slices.ContainsFunc(d.Signers, func(s string) bool { return strings.HasSuffix(s, "("+key.Fingerprint+")") }) {
			fmt.Fprintf(out, "signed by %s\n", key.Signer)
		}
	}
	sizes, packages, all := map[digest.Digest]int64{}, 0, int64(0)
	packagesBySuite := map[string]int{}
	for _, i := range d.Items {
		if maps.Copy(sizes, i.Blobs); i.IsPackage() {
			packages++
			packagesBySuite[i.Suite]++
		} else {
			fmt.Fprintf(out, "image %s\n", i.Name)
		}
	}
	for _, size := range sizes {
		all += size
	}
	if err := client.PushBlobs(ctx, sizes, func(sum digest.Digest) (supply.Content, error) { return io.NopCloser(d.Blobs[sum].Reader()), nil }); err != nil {
		return fmt.Errorf("nothing was added: %w", err)
	}
	if err := d.Submit(ctx, client); err != nil {
		return err
	}
	for _, suite := range slices.Sorted(maps.Keys(packagesBySuite)) {
		if suite != supply.AllSuites {
			fmt.Fprintf(out, "only for %s hosts: %s\n", suite, cli.Plural(packagesBySuite[suite], "package"))
		}
	}
	fmt.Fprintf(out, "stored on a quorum of the peers: %s, %s, %s\n", cli.Plural(packages, "package"), cli.Plural(len(d.Items)-packages, "image"), cli.Mebibytes(all))
	if packages > 0 && !upkeep.AwaitApt(ctx) { // apt-get update may be the next command
		fmt.Fprintln(out, "apt on this host is not configured for the supply yet: see `journalctl -u controld-upkeep`")
	}
	return nil
}
