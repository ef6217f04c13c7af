package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/opencontainers/go-digest"
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/intake"
	"github.com/tripod-cluster/tripod/upkeep"
)

// keyrings have the keys whose word the supply takes: Tripod's makers', the site's own, and those that this host's apt trusts.
var keyrings = []string{"/usr/share/keyrings/tripod-archive-keyring.gpg", "/etc/controld/keyrings", "/etc/apt/trusted.gpg.d"}

// supplyClient fails where no peer runs here.
func supplyClient(ctx context.Context) (supply.Client, error) {
	admin := peer.NewAdmin(peer.AdminSocket)
	return supply.Client{HTTP: admin.HTTP(), URL: "http://controld"}, admin.Call(ctx, "GET", supply.Path+"shelf", nil, nil)
}

func supplyCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use: "supply", Short: "Show the packages and images that the peers serve", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := supplyClient(c.Context())
			if err != nil {
				return err
			}
			s, err := client.Status(c.Context())
			if err != nil {
				return err
			}
			return printer(c, output, s, func(w io.Writer) error { return printSupply(w, s) })
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "", "json")
	c.AddCommand(supplyAddCommand(), supplyKeepCommand(), &cobra.Command{
		Use: "remove NAME...", Short: "Take packages or images out that nobody needs", Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			client, err := supplyClient(c.Context())
			if err != nil {
				return err
			}
			gone, err := client.Remove(c.Context(), args)
			for _, name := range gone {
				fmt.Fprintf(c.OutOrStdout(), "removed %s\n", name)
			}
			return err
		},
	})
	return c
}

func supplyKeepCommand() *cobra.Command {
	var undo bool
	c := &cobra.Command{
		Use: "keep NAME...", Short: "Pin packages or images, so that they are never collected", Args: cobra.MinimumNArgs(1),
		Long: "keep pins images, named as `controld supply` lists them or as pods do, and packages, named as NAME\n(every version that the supply has now) or NAME_VERSION. Signatures stay with a pinned image.",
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
	}
	c.Flags().BoolVar(&undo, "undo", false, "remove the pin")
	return c
}

func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

func printSupply(w io.Writer, s supply.Status) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, "KIND\tNAME\tSIZE\tNEEDED BY")
	for _, i := range s.Items {
		if i.HoursLeft > 0 {
			i.NeededBy = fmt.Sprintf("nobody; goes in %d h", i.HoursLeft)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", i.Kind, i.Name, mebibytes(i.Size), i.NeededBy)
	}
	fmt.Fprintln(t, "\nPEER\tHAS\tROOM\tLACKS")
	for _, p := range s.Peers {
		if p.Error != "" {
			fmt.Fprintf(t, "%s\t?\t?\t%s\n", p.Name, p.Error)
		} else {
			fmt.Fprintf(t, "%s\t%s\t%s\t%d\n", p.Name, mebibytes(p.Used), mebibytes(p.Room), len(p.Lacks))
		}
	}
	return t.Flush()
}

func supplyAddCommand() *cobra.Command {
	var unsigned bool
	c := &cobra.Command{
		Use: "add FILE|DIRECTORY...", Short: "Check packages and images, and give them to the peers", Args: cobra.MinimumNArgs(1),
		Long: "add takes a bundle, packed or unpacked, or a directory with packages and the signed lists that name\nthem. Nothing is added unless every file is as it was signed. It returns when a majority of the\npeers has everything. If it is interrupted, run it again.",
		RunE: func(c *cobra.Command, args []string) error {
			return addSupply(c.Context(), c.OutOrStdout(), unsigned, args...)
		},
	}
	c.Flags().BoolVar(&unsigned, "unsigned", false, "also take packages and archives of images that no signature covers")
	return c
}

// codename is that of this host's Debian.
func codename() string {
	b, _ := os.ReadFile("/etc/os-release") // without, none is
	_, rest, _ := strings.Cut(string(b), "VERSION_CODENAME=")
	name, _, _ := strings.Cut(rest, "\n")
	return strings.Trim(name, `"`)
}

func addSupply(ctx context.Context, out io.Writer, unsigned bool, paths ...string) error {
	client, err := supplyClient(ctx)
	if err != nil {
		return err
	}
	d := intake.Delivery{Unsigned: unsigned, Codename: codename()}
	defer d.Close()
	d.Trust(keyrings...)
	if own, err := client.Shelf(ctx); err == nil && own.Error == "" {
		d.Limit = 2*(own.Used+own.Room) + 1<<30 // a compressed bundle may hold compressed archives, and both are expanded
	}
	// Reading a large one heeds no context, and there is nothing to clean up.
	defer context.AfterFunc(ctx, func() { os.Exit(130) })()
	for _, path := range paths {
		if err := d.Read(ctx, path); err != nil {
			return fmt.Errorf("nothing is added: %w", err)
		}
	}
	for _, s := range d.Signers {
		fmt.Fprintf(out, "signed by %s\n", s)
	}
	sizes, packages, all := map[digest.Digest]int64{}, 0, int64(0)
	for _, i := range d.Items {
		if maps.Copy(sizes, i.Blobs); i.IsPackage() {
			packages++
		} else {
			fmt.Fprintf(out, "image %s\n", i.Name)
		}
	}
	for _, size := range sizes {
		all += size
	}
	if err := client.Give(ctx, sizes, func(sum digest.Digest) (supply.Content, error) { return io.NopCloser(d.Blobs[sum].Reader()), nil }); err != nil {
		return fmt.Errorf("nothing is added: %w", err)
	}
	if err := client.Add(ctx, d.Items); err != nil {
		return err
	}
	fmt.Fprintf(out, "a majority of the peers has it: %d packages, %d images, %s\n", packages, len(d.Items)-packages, mebibytes(all))
	if packages > 0 && !upkeep.AwaitApt(ctx) { // apt-get update may be the next command
		fmt.Fprintln(out, "this host's apt does not know the peers yet: see `journalctl -u controld-upkeep`; after a bundle's setup, restart controld")
	}
	return nil
}
