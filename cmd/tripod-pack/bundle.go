package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/pack"
)

func keyCommand() *cobra.Command {
	var public string
	c := &cobra.Command{
		Use: "key FILE", Short: "Make a secret key in FILE and the public one in FILE.gpg, and print the fingerprint", Args: cobra.ExactArgs(1),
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
	}
	c.Flags().StringVar(&public, "public", "", "make no key: write the public one of FILE to this file")
	return c
}

func bundleCommand() *cobra.Command {
	var keyFile, out string
	var sbom bool
	c := &cobra.Command{
		Use: "bundle --key FILE -o OUT INPUT...", Short: "Make a signed apt repository of packages, archives of images and other files", Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, inputs []string) error {
			if keyFile == "" || out == "" {
				return errors.New("a bundle needs --key FILE, which `tripod-pack key FILE` makes, and -o NAME.tar or -o DIRECTORY")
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
			if sbom {
				if err := b.AddSBOM(c.Context(), pack.Name(out), date); err != nil {
					return err
				}
			}
			if err := b.Write(out, key, date); err != nil {
				return err
			}
			packages, images := b.Count()
			fmt.Fprintf(c.OutOrStdout(), "%s: packages: %d, images: %d, signed by %s\n", out, packages, images, key.Fingerprint())
			return nil
		},
	}
	c.Flags().StringVar(&keyFile, "key", "", "the secret key that signs it")
	c.Flags().StringVarP(&out, "output", "o", "", "an archive that ends in .tar, or a directory")
	c.Flags().BoolVar(&sbom, "sbom", false, "add sbom.spdx.json, a list of what it is made of")
	return c
}
