package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	backupPollInterval = 500 * time.Millisecond
	backupPollTimeout  = 15 * time.Second
	// backupStatusGrace covers an election, or a restart of the local controld.
	backupStatusGrace = time.Minute
)

func backupCreateCommand() *cobra.Command {
	var noWait bool
	c := cli.Changing(&cobra.Command{
		Use:   "create",
		Short: "Create a backup set now",
		Long: "Create a set, and then delete the sets that have expired. A manual set never\n" +
			"displaces a scheduled one. Writes to a pod's volumes pause while they are\n" +
			"captured. The backup continues if you interrupt the command; `controld backup\n" +
			"cancel` stops it.\n\n" +
			"The command exits with 2 if the set was created with problems, such as a volume\n" +
			"that could not be saved.",
		Example: `  controld backup create
  controld backup create --no-wait`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			run, err := hostapi.Call(c.Context(), admin, sitebackup.CreateRoute, hostapi.None{})
			if err != nil {
				return err
			}
			if noWait {
				return cli.Print(c, run, cli.Text("Started backup %s. `controld backup status` shows its progress.\n", run.ID))
			}
			if run, err = awaitBackupRun(c, "backup", run, func(s sitebackup.State) *sitebackup.Run { return s.Backup }); err != nil {
				return err
			}
			set, err := findBackupSet(c.Context(), run.ID)
			if err != nil {
				return fmt.Errorf("backup %s has finished, but its set cannot be read: %w", run.ID, err)
			}
			if set.State != sitebackup.Complete && len(run.Problems) == 0 {
				run.Problems = []string{fmt.Sprintf("the set is %s: see `controld backup list %s`", set.State, set.ID)}
			}
			return errors.Join(cli.Print(c, set, func(w io.Writer) error { return printBackupSet(w, set) }), backupRunProblems("backup", run))
		},
	})
	cli.AddOutputFlag(c)
	c.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the backup has started")
	return c
}

func backupVerifyCommand() *cobra.Command {
	var noWait bool
	c := cli.Changing(&cobra.Command{
		Use:   "verify [SET]",
		Short: "Read the backups back, and test the restore of a volume",
		Long: "Read all data of every set, or of the repositories that SET uses, and record the\n" +
			"result at the destination. Then restore the next volume in turn into a scratch\n" +
			"volume, and compare it with the set. The command exits with 2 if it finds damage\n" +
			"or the test restore fails. It says so if no volume could be tested.\n\n" + backupSetHelp,
		Example: `  controld backup verify
  controld backup verify latest`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeBackupSets,
		RunE: func(c *cobra.Command, args []string) error {
			var request sitebackup.SetRequest
			if len(args) == 1 {
				request.Set = args[0]
			}
			run, err := hostapi.Call(c.Context(), admin, sitebackup.VerifyRoute, request)
			if err != nil {
				return err
			}
			if noWait {
				return cli.Print(c, run, cli.Text("Started the verification. `controld backup status` shows its progress.\n"))
			}
			if run, err = awaitBackupRun(c, "verification", run, func(s sitebackup.State) *sitebackup.Run { return s.Verify }); err != nil {
				return err
			}
			return printVerification(c, run)
		},
	})
	cli.AddOutputFlag(c)
	c.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the verification has started")
	return c
}

func backupCancelCommand() *cobra.Command {
	var restores bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "cancel",
		Short: "Stop the running backup or verification",
		Long: `Stop the running backup or verification. If none runs, withdraw the repetition of
an interrupted or partial backup. Existing sets are not affected. Volumes whose
PVCs were deleted during a backup are then deleted without being saved.

With --restores, stop the restores of volumes instead. Their PVCs stay Pending
until you repeat the restore or delete them.`,
		Example: `  controld backup cancel
  controld backup cancel --restores`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			plan := cli.Plan{Effects: "This stops the running backup or verification, or withdraws the repetition of the last backup. " +
				"Volumes whose PVCs were deleted during a backup are then deleted without being saved."}
			if restores {
				plan.Effects = "This stops all running restores of volumes. Their PVCs stay Pending."
			}
			if proceed, err := cli.Confirm(c, plan); !proceed {
				return err
			}
			if !restores {
				result, err := hostapi.Call(c.Context(), admin, sitebackup.CancelRoute, hostapi.None{})
				switch {
				case err != nil:
					return err
				case result.Stopped != "":
					return cli.Print(c, result, cli.Text("Cancelled %s.\n", result.Stopped))
				case result.Ended != "" && result.RepetitionWithdrawn:
					return cli.Print(c, result, cli.Text("It was too late to cancel %s, but it will not be repeated: see `controld backup status` for its result.\n", result.Ended))
				case result.Ended != "":
					return cli.Print(c, result, cli.Text("It was too late to cancel %s: see `controld backup status` for its result.\n", result.Ended))
				case result.RepetitionWithdrawn:
					return cli.Print(c, result, cli.Text("The last backup will not be repeated.\n"))
				case result.VolumesReleased:
					return cli.Print(c, result, cli.Text("The volumes of deleted PVCs no longer wait for a backup.\n"))
				}
				return cli.Print(c, result, cli.Text("No backup or verification is running.\n"))
			}
			claims, err := hostapi.Call(c.Context(), admin, sitebackup.CancelRestoresRoute, hostapi.None{})
			if err != nil {
				return err
			}
			for _, claim := range claims {
				fmt.Fprintf(c.OutOrStdout(), "PVC %s stays Pending until you repeat its restore or delete it.\n", claim.Key())
			}
			return cli.Print(c, nil, cli.Text("Cancelled %s.\n", cli.Plural(len(claims), "restore")))
		},
	})
	c.Flags().BoolVar(&restores, "restores", false, "stop the restores of volumes instead")
	return c
}

// awaitBackupRun prints a run's progress until it ends, and fails unless the run succeeded. kind names it in messages.
func awaitBackupRun(c *cobra.Command, kind string, run sitebackup.Run, lastRun func(sitebackup.State) *sitebackup.Run) (sitebackup.Run, error) {
	lastSeen := time.Now()
	for watch := cli.Watch(c.ErrOrStderr(), backupPollInterval); watch.Next(c.Context()); {
		current, err := fetchBackupRun(c.Context(), run.ID, lastRun)
		switch {
		case err != nil && time.Since(lastSeen) > backupStatusGrace:
			return run, cli.Exit(cli.ExitFailed, fmt.Errorf("the %s may have been interrupted (%w): see `controld backup status` and `controld backup list`", kind, err))
		case err != nil:
		case current.Phase == sitebackup.PhaseSucceeded:
			return *current, nil
		case current.Phase == sitebackup.PhaseCancelled:
			return run, fmt.Errorf("the %s was cancelled%s", kind, listBackupProblems(*current))
		case current.Phase == sitebackup.PhaseFailed:
			return run, fmt.Errorf("the %s failed: %s%s", kind, health.Printable(current.Error), listBackupProblems(*current))
		default:
			lastSeen = time.Now()
			watch.Show(formatBackupProgress(current.Progress))
		}
	}
	return run, fmt.Errorf("stopped waiting, but the %s continues: see `controld backup status`, or run `controld backup cancel`", kind)
}

// fetchBackupRun returns the run that lastRun selects from the status, or an error if that run has another ID.
func fetchBackupRun(ctx context.Context, id string, lastRun func(sitebackup.State) *sitebackup.Run) (*sitebackup.Run, error) {
	ctx, cancel := context.WithTimeout(ctx, backupPollTimeout)
	defer cancel()
	status, err := hostapi.Call(ctx, admin, sitebackup.StatusRoute, hostapi.None{})
	if err != nil {
		return nil, err
	}
	current := lastRun(status.State)
	if current == nil || current.ID != id {
		return nil, errors.New("the status no longer shows it")
	}
	return current, nil
}

func backupRunProblems(kind string, run sitebackup.Run) error {
	if len(run.Problems) == 0 {
		return nil
	}
	count := cli.Plural(len(run.Problems), "problem")
	return cli.Exit(cli.ExitDegraded, fmt.Errorf("the %s finished with %s:%s", kind, count, listBackupProblems(run)))
}

// listBackupProblems begins a new line for each problem of a run.
func listBackupProblems(run sitebackup.Run) string {
	var list strings.Builder
	for _, problem := range run.Problems {
		list.WriteString("\n  " + health.Printable(problem))
	}
	return list.String()
}
