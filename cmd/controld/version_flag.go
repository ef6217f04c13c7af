package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addVersionFlag makes `controld --version` print the version.
//
// The API server's libraries register a global --version flag, which cobra adds to every command. For compatibility,
// the root command keeps that flag's type, and subcommands accept it without listing it in their help. cobra's own
// Version field cannot be used, because it requires a bool flag.
func addVersionFlag(root *cobra.Command) {
	root.Flags().Bool("version", false, "print the version; it has no effect after a command")
	flag := root.Flags().Lookup("version")
	if global := pflag.Lookup("version"); global != nil {
		flag.Value, global.Hidden = global.Value, true
	}
	root.RunE = func(c *cobra.Command, _ []string) error {
		if !flag.Changed || flag.Value.String() == "false" {
			return c.Help()
		}
		_, err := fmt.Fprintln(c.OutOrStdout(), version)
		return err
	}
}
