package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane"
	"github.com/tripod-cluster/tripod/internal/namespacerestore"
)

// namespaceRestore is `controld snapshot restore --namespace`.
type namespaceRestore struct {
	source  namespaceSource
	options namespacerestore.Options
}

func (r *namespaceRestore) addFlags(c *cobra.Command) {
	c.Flags().StringVarP(&r.source.namespace, "namespace", "n", "", "restore only the objects of this namespace, while the cluster keeps running")
	c.Flags().BoolVar(&r.options.OnlyDeleted, "only-deleted", false, "with --namespace: do not revert objects that have changed")
	c.Flags().StringSliceVar(&r.options.Exclude, "exclude", nil, "with --namespace: leave out KIND or KIND/NAME; may be repeated")
	cli.AddOutputFlag(c)
}

// restoresNamespace reports which kind of restore the flags ask for, and rejects flags of the other kind. An empty
// --namespace, as from an unset shell variable, must never replace the whole cluster.
func restoresNamespace(c *cobra.Command) (bool, error) {
	selected := c.Flags().Changed("namespace")
	for _, name := range []string{"only-deleted", "exclude", "output"} {
		if !selected && c.Flags().Changed(name) {
			return false, fmt.Errorf("--%s needs --namespace: leave it out for a restore of the whole cluster or its dry run", name)
		}
	}
	for _, name := range []string{"alone", "name", "advertise", "vip", "bump-revision", "mark-compacted"} {
		if selected && c.Flags().Changed(name) {
			return false, fmt.Errorf("--%s applies only to a restore of the whole cluster: leave it out when you use --namespace", name)
		}
	}
	return selected, nil
}

func (r *namespaceRestore) run(c *cobra.Command, f *flags, snapshot string) error {
	cluster, saved, live, err := r.source.load(c, f, snapshot)
	if err != nil {
		return err
	}
	for i, pattern := range r.options.Exclude {
		r.options.Exclude[i] = cluster.ExpandPattern(pattern)
	}
	plan, err := namespacerestore.NewPlan(saved, live, r.options)
	if err != nil {
		return err
	}
	cluster.Preflight(c.Context(), plan)
	preview := func(w io.Writer) error { plan.PrintPreview(w); return nil }
	confirmation := cli.Plan{
		Preview: func(io.Writer) error { return cli.PrintPreview(c, plan, preview) },
		Unattended: func() error {
			return cmp.Or(cli.Print(c, plan, preview), errors.New("nothing was changed: add --yes to restore the namespace"))
		},
	}
	if proceed, err := cli.Confirm(c, confirmation); !proceed {
		return err
	}
	err = cluster.Apply(c.Context(), plan, func(step *namespacerestore.Step, retrying bool) {
		if !cli.JSON(c) {
			step.Print(c.OutOrStdout(), retrying)
		}
	})
	if err == nil {
		r.recordInTimeline(c, f, snapshot)
	}
	err = errors.Join(err, cli.Print(c, plan, func(w io.Writer) error { plan.PrintResult(w); return nil }))
	if err == nil && plan.Warnings() > 0 {
		return cli.Exit(cli.ExitDegraded, fmt.Errorf("the restore ended with %s", cli.Plural(plan.Warnings(), "warning")))
	}
	return err
}

func (r *namespaceRestore) recordInTimeline(c *cobra.Command, f *flags, snapshot string) {
	cfg, err := f.load()
	if err == nil {
		err = controlplane.RecordNamespaceRestore(cfg, r.source.namespace, snapshot)
	}
	if err != nil {
		c.PrintErrf("note: the restore is missing from the timeline of `controld report`: %v\n", err)
	}
}
