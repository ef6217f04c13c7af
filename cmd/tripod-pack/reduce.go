package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/application"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

func reduceCommand() *cobra.Command {
	var inventoryFile, out string
	c := cli.Exporting(&cobra.Command{
		Use:   "reduce --inventory FILE -o OUT BUNDLE",
		Short: "Reduce a bundle to what a site lacks",
		Long: "Write an update bundle: a copy of BUNDLE without the packages and image layers\n" +
			"that a site already has. The site lists them with `controld supply inventory`.\n" +
			"The update keeps the signature of BUNDLE, so this command needs no key.",
		Example:           "  tripod-pack reduce --inventory site.json -o update.tar shop-1.1.tar",
		ValidArgsFunction: cli.Files,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if inventoryFile == "" || out == "" {
				return errors.New("an update bundle needs --inventory FILE (export one with `controld supply inventory FILE`) and -o NAME.tar")
			}
			if isSameFile(args[0], out) {
				return fmt.Errorf("-o %s would overwrite the full bundle, which disaster recovery needs: choose another name", out)
			}
			var o archive.Opened
			defer o.Close()
			full, err := pack.ReadBundle(&o, args[0])
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return writeUpdate(c, full, inventoryFile, out)
		},
	})
	c.Flags().StringVar(&inventoryFile, "inventory", "", "file with the site's inventory (required)")
	c.Flags().StringVarP(&out, "output", "o", "", "archive (NAME.tar) to write (required)")
	return c
}

func isSameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// writeUpdate writes the update bundle for a site to the archive out, and prints how much it leaves out.
func writeUpdate(c *cobra.Command, full archive.Tree, inventoryFile, out string) error {
	if !strings.HasSuffix(out, ".tar") || strings.HasPrefix(filepath.Base(out), ".") {
		return fmt.Errorf("-o %s: an update bundle is an archive: use a name such as update.tar", out)
	}
	date, err := pack.Date()
	if err != nil {
		return err
	}
	site, err := inventory.Read(inventoryFile)
	if err != nil {
		return err
	}
	required, err := application.CheckBundle(full, site, func(text string) { c.PrintErrln(text) })
	if err != nil {
		return err
	}
	var o archive.Opened
	defer o.Close()
	update, saved, err := updatebundle.Reduce(&o, full, site.Blobs(), required)
	if err != nil {
		return err
	}
	mode := os.FileMode(0o644) // An update's files have other names, so each gets the strictest mode of the bundle.
	for _, f := range full {
		mode &^= f.DeniedRead
	}
	files := map[string]pack.File{}
	for name, f := range update {
		files[name] = pack.File{File: f, Mode: mode}
	}
	if err := pack.Write(out, mode, func(w io.Writer) error { return pack.Tar(w, pack.Name(out), files, date) }); err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.OutOrStdout(), "%s: left out %.1f MiB that the site has (packages: %d, image blobs: %d)\n", out, float64(saved.Bytes)/(1<<20), saved.Packages, saved.Blobs)
	return err
}
