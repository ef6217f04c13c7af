package main

import (
	"context"
	"errors"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	consolepeer "github.com/tripod-cluster/tripod/features/console/peer"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func inspectProgram(f *flags) inspect.Program {
	return inspect.Program{
		Name:       "controld",
		Source:     localSource{f},
		StatusHelp: "\n  4  controld is not running on this host",
		WhyHelp:    `NAMESPACE defaults to "default". Run this command on any peer.`,
		ReportHelp: "\n\nRun this command on any peer. It also works without a quorum and while controld\nis stopped.",
	}
}

// localSource is the inspect.Source for this host's daemon.
type localSource struct{ flags *flags }

func (s localSource) Status(ctx context.Context) (peer.Status, error) {
	st, err := admin.Status(ctx)
	if errors.Is(err, peer.ErrNotRunning) && enroll.Stopping(ctx) {
		return st, cli.Exit(cli.ExitNotRunning, errors.New("controld is not running on this host: it is still stopping; `systemctl status controld` shows when it has stopped"))
	}
	if errors.Is(err, peer.ErrNotRunning) {
		return st, cli.Exit(cli.ExitNotRunning, notRunningError(s.flags.load, func() string { return enroll.LastError(ctx) }))
	}
	if err != nil {
		return st, err
	}
	// The daemon cannot read the admin kubeconfig.
	if err := adminKubeconfigWarning(time.Now()); err != nil {
		st.Health = append(st.Health, health.New(health.AdminKubeconfigExpiring, st.Name, err.Error()))
	}
	return st, nil
}

func (localSource) Why(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	return admin.Why(ctx, q.Kind, q.Namespace, q.Name)
}

func (localSource) Whatif(ctx context.Context, q report.Query) (report.Report, error) {
	return hostapi.Call(ctx, admin, report.Route, q)
}

func (localSource) HostLossWarnings(ctx context.Context) (report.Warnings, error) {
	return hostapi.Call(ctx, admin, report.WarningsRoute, hostapi.None{})
}

func (s localSource) Report(ctx context.Context) ([]byte, error) {
	return consolepeer.LocalReport(ctx, s.flags.load, version)
}

func (localSource) DefaultNamespace() (string, error) { return "default", nil }
