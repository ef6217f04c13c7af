package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

func supplyInventoryCommand() *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "inventory [FILE]",
		Short: "Export the list of packages and images for building small updates",
		Long: `Write the names, digests and sizes of the supply's packages and images as JSON
to FILE, or to standard output. The inventory contains no secrets. With it,
tripod-pack builds update bundles that leave out what this cluster has.`,
		Example:           "  controld supply inventory site.json",
		ValidArgsFunction: cli.Files,
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			client, err := supplyClient(c.Context())
			if err != nil {
				return err
			}
			list, err := client.Inventory(c.Context())
			if err != nil {
				return err
			}
			warnOfUnreliableItems(c, list)
			text, err := json.MarshalIndent(list, "", "  ")
			if err != nil {
				return err
			}
			text = append(text, '\n')
			if len(args) == 0 || args[0] == "-" {
				_, err = c.OutOrStdout().Write(text)
				return err
			}
			if fi, err := os.Lstat(args[0]); err == nil && !fi.Mode().IsRegular() {
				return fmt.Errorf("%s is not a regular file: name a file, or omit it to write to standard output", args[0])
			}
			if err := atomicfile.Write(args[0], bytes.NewReader(text), 0o644); err != nil {
				return fmt.Errorf("write the inventory: %w", err)
			}
			return cli.Print(c, map[string]string{"path": args[0]}, cli.Text("wrote %s with %s\n", args[0], cli.Plural(len(list.Items), "item")))
		},
	})
}

// warnOfUnreliableItems explains why update bundles will not leave out some of the items.
func warnOfUnreliableItems(c *cobra.Command, list inventory.Inventory) {
	var incomplete, expiring int
	for _, i := range list.Items {
		if i.Incomplete {
			incomplete++
		} else if i.Expiring {
			expiring++
		}
	}
	if incomplete > 0 {
		c.PrintErrf("updates will not rely on %s whose files this peer lacks: see `controld supply`\n", cli.Plural(incomplete, "item"))
	}
	if expiring > 0 {
		c.PrintErrf("updates will not rely on %s that garbage collection is going to remove: see `controld supply`\n", cli.Plural(expiring, "unused item"))
	}
}
