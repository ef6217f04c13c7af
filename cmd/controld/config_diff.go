package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/siteconfig/sitefile"
)

// diffResult is what config diff prints with -o json.
type diffResult struct {
	Drift bool `json:"drift"`
	sitefile.Report
}

func configDiffCommand(global *flags) *cobra.Command {
	return cli.Reporting(&cobra.Command{
		Use:   "diff FILE",
		Short: "Show how the site differs from a site file",
		Long: `Show what "controld config apply" would change. The contents of secrets are never
shown. A key that the file leaves out is no difference. "-" is standard input.

The exit code is 0 if the site matches the file, 2 if it differs, and 1 if the
file is wrong or the site cannot be read. A peer or node that has refused the
stored values, or has yet to apply them, is a difference unless it is down.`,
		Example:           "  controld config diff site.yaml",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cli.Positional(cli.Files),
		RunE: func(c *cobra.Command, args []string) error {
			in, err := sitefile.Read(args[0], c.InOrStdin())
			if err != nil {
				return err
			}
			cfg, err := global.load()
			if err != nil {
				return err
			}
			plan, err := sitefile.Compare(c.Context(), admin, in, cfg.StateDir, nil)
			if err != nil {
				return global.explainTestRestore(err)
			}
			if err := plan.ReadRollout(c.Context()); err != nil {
				return err
			}
			err = cli.Print(c, diffResult{Drift: plan.Drift(), Report: plan.Report}, func(w io.Writer) error {
				if err := plan.Print(w); err != nil || plan.Drift() {
					return err
				}
				_, err := fmt.Fprintln(w, "The site matches the file.")
				return err
			})
			switch {
			case err != nil || !plan.Drift():
				return err
			case len(plan.Differences) == 0 && len(plan.NotInEffect) > 0:
				return cli.Exit(cli.ExitDegraded, errors.New("the site has stored the file's values, but not all hosts run with them: see `controld status`"))
			case len(plan.Differences) == 0:
				return cli.Exit(cli.ExitDegraded, errors.New("a part of the file waits for more hosts: `controld token` prints the join command for nodes, and with --role peer for a peer"))
			}
			return cli.Exit(cli.ExitDegraded, errors.New("the site differs from the file: `controld config apply FILE` applies it"))
		},
	})
}
