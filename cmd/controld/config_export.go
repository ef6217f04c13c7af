package main

import (
	"encoding/json"
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/siteconfig/sitefile"
)

func configExportCommand(global *flags) *cobra.Command {
	var dir string
	var overwrite bool
	c := cli.Exporting(&cobra.Command{
		Use:   "export",
		Short: "Print the site file that describes this site",
		Long: `Print every key of the site file with this site's value. Equal sites give equal
output. It has no secret: credentials and other files appear as paths below
secrets/ and files/.

With --dir, also write the site file and those files into a directory, from which
"controld init --from" can create the site again. Only its owner can read
secrets/, and git ignores it, so keep a copy in a safe place.`,
		Example: `  controld config export
  controld config export --dir site`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if dir == "" && (overwrite || c.Flags().Changed("dir")) {
				return errors.New("--dir needs the path of a directory")
			}
			exported, err := sitefile.Export(c.Context(), admin)
			if err != nil {
				return global.explainTestRestore(err)
			}
			if dir != "" {
				if err := exported.WriteDir(dir, overwrite); err != nil {
					return err
				}
			}
			if _, err := c.OutOrStdout().Write(exported.Text); err != nil {
				return err
			}
			switch {
			case dir != "":
				c.PrintErrf("Wrote %s and the files that it names.\n", filepath.Join(dir, sitefile.ExportName))
			case len(exported.Files) > 0:
				c.PrintErrln("note: a new site also needs the files that this one names: `controld config export --dir DIR` writes them")
			}
			return nil
		},
	})
	c.Flags().StringVar(&dir, "dir", "", "also write site.yaml and the files that it names into this directory")
	c.Flags().BoolVar(&overwrite, "overwrite", false, "with --dir: replace files that exist with other contents")
	return c
}

func configSchemaCommand() *cobra.Command {
	return cli.Exporting(&cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of the site file for editors",
		Long: `Print a JSON Schema with the keys, types, defaults and descriptions of the site
file. Save it beside that file as site.schema.json. Editors that use the YAML
language server then find it through this line in the site file:

  # yaml-language-server: $schema=site.schema.json`,
		Example: "  controld config schema",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			schema, err := sitefile.Schema()
			if err != nil {
				return err
			}
			text, err := json.MarshalIndent(schema, "", "  ")
			if err != nil {
				return err
			}
			_, err = c.OutOrStdout().Write(append(text, '\n'))
			return err
		},
	})
}
