package main

import (
	"cmp"
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// confirmAndSend sends a disruptive request once it is confirmed, and reports whether the daemon made the change. For
// the preview, it sends the same request as a dry run.
func confirmAndSend(c *cobra.Command, plan cli.Plan, send func(context.Context) error) (sent bool, err error) {
	plan.Preview = func(io.Writer) error { return send(hostapi.WithDryRun(c.Context())) }
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return false, err
	}
	err = send(c.Context())
	return err == nil, err
}

// confirmAndEnroll runs a function of package enroll, which prints its own plan and stops there unless it is confirmed.
// It reports whether the change was made.
func confirmAndEnroll(c *cobra.Command, run func(ctx context.Context, out io.Writer, confirmed, dryRun bool) error) (done bool, err error) {
	runWithTimeout := func(out io.Writer, confirmed, dryRun bool) error {
		ctx, cancel := context.WithTimeout(c.Context(), enrollTimeout)
		defer cancel()
		return run(ctx, out, confirmed, dryRun)
	}
	plan := cli.Plan{
		Preview:    func(out io.Writer) error { return runWithTimeout(out, false, true) },
		Unattended: func() error { return cmp.Or(runWithTimeout(cli.ProgressWriter(c), false, false), cli.ErrDeclined) },
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return false, err
	}
	err = runWithTimeout(cli.ProgressWriter(c), true, false)
	return err == nil, err
}
