package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/restore"
)

// namespaceRestore is `controld snapshot restore --namespace`.
type namespaceRestore struct {
	source    namespaceSource
	options   restore.Options
	skipTrash bool
	// The restore of a backup set uses these optional functions to add the volumes' data.
	amendPlan   func(plan *restore.Plan, saved, live *restore.State) error
	beforeApply func(*restore.Plan) error
}

func (r *namespaceRestore) addFlags(c *cobra.Command) {
	c.Flags().StringVarP(&r.source.namespace, "namespace", "n", "", "restore only the objects of this namespace, while the cluster keeps running")
	c.Flags().BoolVar(&r.options.OnlyDeleted, "only-deleted", false, "with --namespace: do not revert objects that have changed")
	c.Flags().StringSliceVar(&r.options.Exclude, "exclude", nil, "with --namespace: leave out KIND or KIND/NAME; may be repeated")
	c.Flags().StringSliceVar(&r.options.Include, "include", nil, "with --namespace: restore only KIND or KIND/NAME; may be repeated")
	c.Flags().BoolVar(&r.skipTrash, "skip-trash", false, "with --namespace: leave the deleted volumes in the trash")
	cli.AddOutputFlag(c)
}

// restoresNamespace reports which kind of restore the flags ask for, and rejects flags of the other kind. An empty
// --namespace, as from an unset shell variable, must never replace the whole cluster.
func restoresNamespace(c *cobra.Command) (bool, error) {
	selected := c.Flags().Changed("namespace")
	for _, name := range []string{"only-deleted", "exclude", "include", "skip-trash"} {
		if !selected && c.Flags().Changed(name) {
			return false, fmt.Errorf("--%s needs --namespace: leave it out for a restore of the whole cluster or its dry run", name)
		}
	}
	for _, name := range []string{"alone", "name", "advertise", "vip", "bump-revision", "mark-compacted"} {
		if selected && c.Flags().Changed(name) {
			return false, fmt.Errorf("--%s applies only to a restore of the whole cluster: leave it out when you use --namespace", name)
		}
	}
	return selected, rejectEmptyLists(c, "include")
}

func (r *namespaceRestore) run(c *cobra.Command, f *flags, snapshot string) error {
	cluster, saved, live, err := r.source.load(c, f, snapshot)
	if err != nil {
		return err
	}
	if !r.skipTrash && live.LacksVolumesOf(saved) {
		if live, err = readWithTrash(c.Context(), cluster, saved, r.source.namespace); err != nil {
			return err
		}
	}
	expandPatterns(cluster, r.options.Include, r.options.Exclude)
	plan, err := restore.NewPlan(saved, live, r.options)
	if err != nil {
		return err
	}
	if r.amendPlan != nil {
		if err := r.amendPlan(plan, saved, live); err != nil {
			return err
		}
	}
	if err := cluster.Preflight(c.Context(), plan); err != nil {
		return err
	}
	preview := func(w io.Writer) error { plan.PrintPreview(w); return nil }
	confirmation := cli.Plan{
		Preview: func(io.Writer) error { return cli.PrintPreview(c, plan, preview) },
		Unattended: func() error {
			if err := cli.Print(c, plan, preview); err != nil {
				return err
			}
			return errors.New("nothing was changed: add --yes to restore the namespace")
		},
	}
	if proceed, err := cli.Confirm(c, confirmation); !proceed {
		return err
	}
	if r.beforeApply != nil {
		if err := r.beforeApply(plan); err != nil {
			return err
		}
	}
	applyErr := cluster.Apply(c.Context(), plan, stepPrinter(c))
	if applyErr == nil {
		r.recordInTimeline(c, f, snapshot)
	}
	// After a failure, the result shows how far the restore got.
	printErr := cli.Print(c, plan, func(w io.Writer) error { plan.PrintResult(w); return nil })
	if err := errors.Join(applyErr, printErr); err != nil {
		return err
	}
	if plan.Warnings() > 0 {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the restore ended with %s", cli.Plural(plan.Warnings(), "warning")))
	}
	return nil
}

// readWithTrash reads the live state again, once the volumes that are being deleted have reached the trash.
func readWithTrash(ctx context.Context, cluster *restore.Cluster, saved *restore.State, namespace string) (*restore.State, error) {
	client, err := adminClient()
	if err != nil {
		return nil, err
	}
	if _, err := awaitDeletions(ctx, client, namespace, ""); err != nil {
		return nil, err
	}
	live, err := cluster.Read(ctx, saved)
	if err != nil {
		return nil, err
	}
	listing, err := listTrash(ctx, namespace)
	if err != nil {
		return nil, fmt.Errorf("look for deleted volumes: %w: to restore the namespace without them, add --skip-trash", err)
	}
	live.UseTrash(listing)
	cluster.Undelete = undeleteVolume
	return live, nil
}

func (r *namespaceRestore) recordInTimeline(c *cobra.Command, f *flags, snapshot string) {
	cfg, err := f.load()
	if err == nil {
		err = timeline.Append(cfg.StateDir, timeline.KindRestore, "namespace "+r.source.namespace,
			"The namespace was restored from snapshot "+filepath.Base(snapshot))
	}
	if err != nil {
		c.PrintErrf("note: the restore is missing from the timeline of `controld report`: %v\n", err)
	}
}

// rejectEmptyLists keeps an unset shell variable in one of the named flags from selecting everything.
func rejectEmptyLists(c *cobra.Command, names ...string) error {
	for _, name := range names {
		if values, err := c.Flags().GetStringSlice(name); err == nil && len(values) == 0 && c.Flags().Changed(name) {
			return fmt.Errorf("--%s is empty: give it a value, or leave it out", name)
		}
	}
	return nil
}

func expandPatterns(cluster *restore.Cluster, lists ...[]string) {
	for _, patterns := range lists {
		for i, pattern := range patterns {
			patterns[i] = cluster.ExpandPattern(pattern)
		}
	}
}

func stepPrinter(c *cobra.Command) restore.Progress {
	return func(step *restore.Step, retrying bool) {
		if !cli.JSON(c) {
			step.Print(c.OutOrStdout(), retrying)
		}
	}
}
