// Package export gives the report and the support bundle their input, from a running or a stopped peer. It decrypts the
// store to learn which values they must redact.
package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/report"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Report returns the redacted HTML page of `controld report`. If the local daemon is not running, Report makes it
// from this peer's files.
func Report(ctx context.Context, loadConfig func() (peer.Config, error), version string) ([]byte, error) {
	switch page, err := reportFromDaemon(ctx); {
	case err == nil, errors.Is(err, fs.ErrPermission):
		return page, err
	case !errors.Is(err, peer.ErrNotRunning):
		// Loading a second copy of the store could exhaust the memory of a peer that is only slow.
		return nil, fmt.Errorf("get the report from controld: %w; check `controld status`, or try another peer", err)
	}
	cfg, err := loadConfig()
	if err != nil {
		return nil, err
	}
	in, err := offlineReportInput(cfg, version)
	if err != nil {
		return nil, err
	}
	nodes, redactor, err := offlineNodesAndRedactor(ctx, cfg)
	in.Nodes, in.RedactionError = nodes, err
	if redactor == nil { // The store is unreadable, but the timeline may show why.
		redactor = redact.New()
	}
	var page bytes.Buffer
	err = report.Write(&page, in, redactor.Text)
	return page.Bytes(), err
}

// Reporter creates the report in a running daemon.
type Reporter struct {
	*feature.Peer
	Status  func(context.Context) peer.Status
	History func() timeline.History
}

// Feature serves the report, and this peer's part of reports and support bundles that other processes create.
func (r Reporter) Feature() feature.Feature {
	return feature.Feature{Routes: append(r.supportBundleRoutes(),
		hostapi.Handle(report.TimelineRoute, func(context.Context, hostapi.None) (timeline.History, error) { return r.History(), nil }),
		hostapi.HandleRaw(report.PageRoute, r.serveReport),
	)}
}

// Page returns the redacted HTML page.
func (r Reporter) Page(ctx context.Context) ([]byte, error) {
	redactor, err := r.NewRedactor(ctx)
	in := r.collectReport(ctx)
	in.RedactionError = err
	var page bytes.Buffer
	err = report.Write(&page, in, redactor.Text)
	return page.Bytes(), err
}

func (r Reporter) serveReport(w http.ResponseWriter, request *http.Request) {
	page, err := r.Page(request.Context())
	if err != nil {
		report.PageRoute.Errors.Write(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(page) // It fails only if the client has disconnected.
}

func (r Reporter) collectReport(ctx context.Context) report.Input {
	in := report.Input{Time: time.Now(), Status: r.Status(ctx)}
	// The tracker has every warning of a code. The status has a limited number, but also those of incomplete checks.
	in.Warnings = r.Health.Active()
	tracked := map[health.Code]bool{}
	for _, w := range in.Warnings {
		tracked[w.Code] = true
	}
	for _, w := range in.Status.Health {
		if !tracked[w.Code] {
			in.Warnings = append(in.Warnings, w)
		}
	}
	hosts, err := r.ListHosts(ctx)
	if err != nil {
		in.Gaps = append(in.Gaps, fmt.Sprintf("The nodes are missing: %v", err))
	}
	collector := report.Collector{Hosts: hosts, Target: r.Hosts.Target, LocalHistory: r.History}
	if kube, _, pods, err := r.API.CachedNodesAndPods(); err == nil { // The collector reports a missing API server.
		collector.Kube, collector.Pods = kube, pods
	}
	collector.Complete(ctx, &in)
	return in
}

// writeOfflineReport writes the report of a peer whose controld is not running, from its files.
func writeOfflineReport(_ context.Context, cfg peer.Config, version string, nodes []*corev1.Node, w io.Writer, scrub func(string) string) error {
	in, err := offlineReportInput(cfg, version)
	if err != nil {
		return err
	}
	in.Nodes = nodes
	return report.Write(w, in, scrub)
}

func offlineReportInput(cfg peer.Config, version string) (report.Input, error) {
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		return report.Input{}, err
	}
	return report.Input{
		Time:      time.Now(),
		Status:    peer.Status{Name: id.Name, Version: version, Peers: []peer.PeerStatus{{Name: id.Name, Address: id.Address, Version: version}}},
		Warnings:  []health.Warning{health.New(health.PeerNotServing, id.Name, "controld is not running or did not answer").WithNextStep("Run `controld status` on that host to see why.")},
		Histories: map[string]timeline.History{id.Name: timeline.Read(cfg.StateDir)},
		Gaps:      []string{"The other peers, the cluster's warnings and the nodes' usage are missing, because this report was made from the files of one peer."},
	}, nil
}
