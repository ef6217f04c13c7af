package main

import (
	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func backupPinCommand() *cobra.Command {
	return changingPin(sitebackup.PinRoute, "Backup set %s is pinned, and stays until you unpin it.\n", &cobra.Command{
		Use:   "pin SET",
		Short: "Keep a backup set until it is unpinned",
		Long: "Keep a set from retention and from `controld backup delete`. The pin is stored\n" +
			"at the destination, so it also applies after a restore.\n\n" + backupSetHelp,
		Example: "  controld backup pin latest",
	})
}

func backupUnpinCommand() *cobra.Command {
	return changingPin(sitebackup.UnpinRoute, "Backup set %s is not pinned. The next backup deletes it if it has expired.\n", &cobra.Command{
		Use:     "unpin SET",
		Short:   "Let a pinned backup set expire",
		Long:    "Remove a set's pin. The next backup deletes the set if it has expired.\n\n" + backupSetHelp,
		Example: "  controld backup unpin 20270102-020000",
	})
}

// changingPin completes a command that calls route. message has a verb for the set's ID.
func changingPin(route hostapi.Route[sitebackup.SetRequest, sitebackup.PinResult], message string, c *cobra.Command) *cobra.Command {
	c.Args, c.ValidArgsFunction = cobra.ExactArgs(1), completeBackupSets
	c.RunE = func(c *cobra.Command, args []string) error {
		result, err := hostapi.Call(c.Context(), admin, route, sitebackup.SetRequest{Set: args[0]})
		if err != nil {
			return err
		}
		return cli.Print(c, result, cli.Text(message, result.Set))
	}
	cli.AddOutputFlag(c)
	return cli.Changing(c)
}
