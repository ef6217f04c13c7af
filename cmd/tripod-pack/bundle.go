package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/tripod-pack/pack"
)

func keyCommand() *cobra.Command {
	var public string
	c := cli.Exporting(&cobra.Command{
		Use:   "key FILE",
		Short: "Create a key pair for signing bundles",
		Long: `Write a new secret key to FILE and its public key to FILE.gpg, and print the
fingerprint. Neither file may exist. To make a peer trust the key, run
"controld supply keys add FILE.gpg" there.`,
		Example: `  tripod-pack key site.key

  # Export the public key again
  tripod-pack key --public site.gpg site.key`,
		ValidArgsFunction: cli.Files,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			get := pack.MakeKey
			if public != "" {
				get = pack.ReadKey
			}
			key, err := get(args[0])
			if err == nil && public != "" {
				err = pack.WritePublic(key, public)
			}
			if err == nil {
				fmt.Fprintln(c.OutOrStdout(), key.Fingerprint())
			}
			return err
		},
	})
	c.Flags().StringVar(&public, "public", "", "export the public key of the existing key FILE to this file, instead of creating a key")
	return c
}

func bundleCommand() *cobra.Command {
	var keyFile, inventoryFile, out string
	var sbom bool
	var suites []string
	c := cli.Exporting(&cobra.Command{
		Use:   "bundle --key FILE -o OUT INPUT...",
		Short: "Build a signed bundle of packages and images",
		Long: "Build a signed apt repository from Debian packages, image archives and other\n" +
			"files. Load it into a cluster with `controld supply add`.\n\n" +
			"An INPUT that ends in .deb is a package. One that ends in .tar, .tar.gz, .tgz,\n" +
			".tar.zst or .tar.bz2 is an image archive. Other files are included unchanged.\n" +
			"If OUT is a directory, any earlier bundle in it is replaced.",
		Example: `  tripod-pack bundle --key site.key -o site.tar shop_1.0_all.deb web.tar

  # Packages that only Debian 13 hosts may install
  tripod-pack bundle --key site.key -o tools.tar --suite debian-trixie=debs

  # An update bundle, without the packages and layers that a site has
  tripod-pack bundle --key site.key --inventory site.json -o update.tar shop_1.1_all.deb`,
		ValidArgsFunction: cli.Files,
		Args: func(c *cobra.Command, inputs []string) error {
			if len(suites) > 0 {
				return nil
			}
			return cobra.MinimumNArgs(1)(c, inputs)
		},
		RunE: func(c *cobra.Command, inputs []string) error {
			if keyFile == "" && inventoryFile != "" {
				return errors.New("a new bundle needs --key FILE; to make an update from a bundle that is already signed, use `tripod-pack reduce`")
			}
			if keyFile == "" || out == "" {
				return errors.New("a bundle needs --key FILE (create one with `tripod-pack key FILE`), and -o NAME.tar or -o DIRECTORY")
			}
			key, err := pack.ReadKey(keyFile)
			if err != nil {
				return err
			}
			date, err := pack.Date()
			if err != nil {
				return err
			}
			var b pack.Bundle
			defer b.Close()
			for _, file := range inputs {
				if err := b.Add(c.Context(), file); err != nil {
					return err
				}
			}
			for _, value := range suites {
				suite, dir, _ := strings.Cut(value, "=")
				if dir == "" {
					return fmt.Errorf("--suite %s: use the form SUITE=DIR, such as debian-trixie=debs", value)
				}
				if err := b.AddSuite(c.Context(), suite, dir); err != nil {
					return err
				}
			}
			if sbom {
				if err := b.AddSBOM(c.Context(), pack.Name(out), date); err != nil {
					return err
				}
			}
			if inventoryFile != "" {
				full, err := b.Sign(key)
				if err != nil {
					return err
				}
				if err := writeUpdate(c, full, inventoryFile, out); err != nil {
					return err
				}
			} else if err := b.Write(out, key, date); err != nil {
				return err
			}
			packages, images := b.Count()
			fmt.Fprintf(c.OutOrStdout(), "%s: packages: %d, images: %d, signed by %s\n", out, packages, images, key.Fingerprint())
			if mode := b.Mode(); mode != 0o644 {
				c.PrintErrf("not everyone may read the inputs, so the bundle keeps their mode, %04o\n", mode)
			}
			if len(suites) > 0 {
				fmt.Fprintf(c.OutOrStdout(), "suites: %s\n", strings.Join(b.Suites(), " "))
			}
			return nil
		},
	})
	c.Flags().StringVar(&keyFile, "key", "", "file with the secret signing key (required)")
	c.Flags().StringVarP(&out, "output", "o", "", "archive (NAME.tar) or directory to write (required)")
	c.Flags().StringArrayVar(&suites, "suite", nil, "add the .deb files of a directory for one release only, as SUITE=DIR (repeatable)")
	c.Flags().StringVar(&inventoryFile, "inventory", "", "file with a site's inventory; leave out the packages and image layers that it lists")
	c.Flags().BoolVar(&sbom, "sbom", false, "add a software bill of materials, sbom.spdx.json")
	return c
}
