package inspect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/whatif/report"
)

// WhatifCommand returns the command whatif.
func (p Program) WhatifCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "whatif",
		Short:   "Predict the effects of losing a host",
		Example: p.examples("  PROGRAM whatif node host2"),
	}
	c.AddCommand(p.whatifNodeCommand())
	return c
}

func (p Program) whatifNodeCommand() *cobra.Command {
	var drain bool
	c := cli.Reporting(&cobra.Command{
		Use:     "node [NAME]",
		Aliases: []string{"nodes"},
		Short:   "Show what moves and what stops if a host fails",
		Long: `Simulate the failure of a host in the scheduler, without changing anything. Show
which pods would move, where and when, which would stop and why, and whether the
quorum and each workload and Service would survive.

NAME is a node or a peer. Without NAME, summarize the failure of each host.
The exit code is 0 whatever the prediction is.`,
		Example: p.examples(`  # Summarize all hosts
  PROGRAM whatif node

  # Show the details for one host
  PROGRAM whatif node host2

  # Check a drain before maintenance
  PROGRAM whatif node host2 --drain`),
		ValidArgsFunction: cli.Positional(CompleteNodes(p.Source)),
		Args:              cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 && args[0] == "" {
				return errors.New("the name is empty: give the name of a node or a peer, or omit it for all hosts")
			}
			query := report.Query{Drain: drain}
			if len(args) > 0 {
				query.Host = args[0]
			}
			answer, err := fetchWhatif(c.Context(), p.Source, query)
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return cli.Print(c, answer, answer.WriteSummary)
			}
			return cli.Print(c, answer, answer.WriteDetails)
		},
	})
	c.Flags().BoolVar(&drain, "drain", false, "simulate a drain and a shutdown instead of a failure")
	cli.AddJSONFlag(c)
	return c
}

// fetchWhatif returns all pages of a report as one.
func fetchWhatif(ctx context.Context, source Source, query report.Query) (report.Report, error) {
	hosts := []report.Host{}
	for {
		page, err := source.Whatif(ctx, query)
		if err != nil {
			return page, err
		}
		if hosts = append(hosts, page.Hosts...); page.Continue == "" {
			page.Hosts = hosts
			return page, nil
		}
		query.After = page.Continue
	}
}

// addHostLossWarnings completes a status. It is a request of its own, so that programs that poll the admin socket for
// the status start no simulation.
func addHostLossWarnings(ctx context.Context, source Source, status *peer.Status) {
	if !status.Ready || status.Alone || len(status.Nodes) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	warnings, err := source.HostLossWarnings(ctx)
	status.HostLoss = &peer.HostLossStatus{Messages: append([]string{}, warnings.Messages...), AgeSeconds: warnings.AgeSeconds}
	status.Health = append(status.Health, health.FromMessages(health.HostLossRisk, "", warnings.Messages...)...)
	if err != nil {
		status.HostLoss.Error = err.Error()
	}
}

func printHostLossWarnings(out io.Writer, status *peer.HostLossStatus) {
	if status == nil {
		return
	}
	for _, message := range status.Messages {
		fmt.Fprintf(out, "warning: %s\n", message)
	}
	if age := time.Duration(status.AgeSeconds) * time.Second; age >= time.Minute {
		fmt.Fprintf(out, "note: the effects of losing a host were last checked %s ago\n", age)
	}
	if status.Error != "" {
		fmt.Fprintf(out, "note: the effects of losing a host were not checked: %s\n", status.Error)
	}
}
