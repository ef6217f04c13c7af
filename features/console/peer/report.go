package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/console/page"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/export"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// collectTimeout bounds the time for all parts of a report, apart from its redaction.
const collectTimeout = 30 * time.Second

// reportRoute returns the HTML page, which reports on what the peer can reach.
var reportRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{
	Method: "GET", Path: "/v1/report", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
})

// reportParts returns parts that are read once, and that a caller waits for.
func reportParts(sources Sources) *parts {
	return newParts(sources, func(schedule) schedule {
		return schedule{minReuse: time.Hour, maxReuse: time.Hour, maxOverdue: time.Hour, firstWait: collectTimeout, shortLived: true}
	})
}

// buildReport returns a page with all sections, which is not redacted yet.
func buildReport(ctx context.Context, p *parts, status peer.Status, gaps ...string) consoleapi.Page {
	b := &builder{parts: p, rights: rights{site: true}, limits: reportLimits, state: status}
	b.page.Static, b.page.Gaps = true, slices.DeleteFunc(gaps, func(gap string) bool { return gap == "" })
	return b.build(ctx, b.addCounts, b.addOperations, b.addHosts, b.addWorkloads, b.addVolumes, b.addCeph, b.addTimeline)
}

// renderReport redacts data, and returns its page. If redactionErr is set, it leaves out the text that could quote a secret.
func renderReport(data consoleapi.Page, redactText func(string) string, redactionErr error) ([]byte, error) {
	if redactionErr != nil {
		scrub(&data, withoutQuote)
		data.Gaps = append(data.Gaps, fmt.Sprintf("The details of messages are left out, because not all secret values could be read for redaction: %v", redactionErr))
	}
	scrub(&data, func(_ textKind, text string) string { return redactText(text) })
	var html bytes.Buffer
	err := page.WriteReport(&html, data)
	return html.Bytes(), err
}

// Report returns the redacted HTML page of a running peer.
func (c *Console) Report(ctx context.Context) ([]byte, error) {
	data := c.collectReport(ctx)
	// The redactor is made last, so that it knows every Secret that the data can quote.
	redactor, err := export.LocalStore{Peer: c.local}.NewRedactor(ctx)
	return renderReport(data, redactor.Text, err)
}

func (c *Console) collectReport(ctx context.Context) consoleapi.Page {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	status := c.sources.FullStatus(ctx)
	// The tracker has every warning of a code. The status has a limited number, but also those of incomplete checks.
	warnings, tracked := c.local.Health.Active(), map[health.Code]bool{}
	for _, w := range warnings {
		tracked[w.Code] = true
	}
	warnings = append(warnings, slices.DeleteFunc(status.Health, func(w health.Warning) bool { return tracked[w.Code] })...)

	hosts, err := c.local.ListHosts(ctx) // Unlike the console's source, this also works without an API server.
	var nodes []*corev1.Node
	for _, host := range hosts.Nodes {
		nodes = append(nodes, host.Node)
	}
	sources := c.sources
	sources.nodes = func() ([]*corev1.Node, error) { return nodes, err }
	if !c.local.API.Published() { // Each reader would load its own copy of the Raft log.
		state, err := c.local.Raft.LocalState(ctx)
		sources.objects = func(ctx context.Context) (*supportbundle.ObjectReader, error) {
			if err != nil {
				return nil, err
			}
			return export.NewObjectReader(ctx, c.local.Config, export.RangeOver(state.Store)), nil
		}
	}
	nodesCtx, cancelNodes := context.WithTimeout(ctx, collectTimeout/2)
	defer cancelNodes()
	ofNodes, gap := collectNodeWarnings(nodesCtx, c.local.Hosts.Target, nodes, warnings)
	status.Health = slices.Concat(warnings, ofNodes)
	return buildReport(ctx, reportParts(sources), status, gap)
}

func (c *Console) serveReport(w http.ResponseWriter, request *http.Request) {
	html, err := c.Report(request.Context())
	if err != nil {
		reportRoute.Errors.Write(w, err)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = w.Write(html) // It fails only if the client has disconnected.
}

// LocalReport returns the redacted HTML page of `controld report`. If the local daemon is not running, LocalReport makes it
// from this peer's files.
func LocalReport(ctx context.Context, loadConfig func() (peer.Config, error), version string) ([]byte, error) {
	switch html, err := reportFromDaemon(ctx); {
	case err == nil, errors.Is(err, fs.ErrPermission):
		return html, err
	case !errors.Is(err, peer.ErrNotRunning):
		// Loading a second copy of the store could exhaust the memory of a peer that is only slow.
		return nil, fmt.Errorf("get the report from controld: %w; check `controld status`, or try another peer", err)
	}
	cfg, err := loadConfig()
	if err != nil {
		return nil, err
	}
	state, storeErr := supportbundle.ReadRaftCopy(filepath.Join(cfg.StateDir, "raft"))
	if storeErr != nil { // The timeline may show why.
		data, err := offlineReport(ctx, cfg, version, nil, func(context.Context) (*supportbundle.ObjectReader, error) { return nil, storeErr })
		if err != nil {
			return nil, err
		}
		return renderReport(data, redact.New().Text, storeErr)
	}
	read := export.RangeOver(state.Store)
	objects := export.NewObjectReader(ctx, cfg, read)
	nodes, nodesErr := objects.Nodes(ctx)
	data, err := offlineReport(ctx, cfg, version, nodes, objectsOf(cfg, read))
	if err != nil {
		return nil, err
	}
	redactor, err := supportbundle.NewRedactor(ctx, objects, cfg)
	return renderReport(data, redactor.Text, errors.Join(nodesErr, err))
}

// BundleReport returns the function that makes the report of a support bundle.
func BundleReport(cfg peer.Config, version string) export.ReportFunc {
	return func(ctx context.Context, read supportbundle.RangeFunc, nodes []*corev1.Node, redactor *redact.Redactor) ([]byte, error) {
		if html, err := reportFromDaemon(ctx); err == nil {
			return html, nil
		}
		data, err := offlineReport(ctx, cfg, version, nodes, objectsOf(cfg, read))
		if err != nil {
			return nil, err
		}
		return renderReport(data, redactor.Text, nil)
	}
}

func objectsOf(cfg peer.Config, read supportbundle.RangeFunc) objectSource {
	return func(ctx context.Context) (*supportbundle.ObjectReader, error) {
		return export.NewObjectReader(ctx, cfg, read), nil
	}
}

// offlineReport collects the report of a peer whose controld is not running, from its files.
func offlineReport(ctx context.Context, cfg peer.Config, version string, nodes []*corev1.Node, objects objectSource) (consoleapi.Page, error) {
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		return consoleapi.Page{}, err
	}
	sources := Sources{
		objects: objects,
		nodes:   func() ([]*corev1.Node, error) { return nodes, nil },
		history: func(context.Context) (history, error) {
			return mergeHistories(map[string]timeline.History{id.Name: timeline.Read(cfg.StateDir)}, nil), nil
		},
	}
	status := peer.Status{
		Name: id.Name, Version: version, Peers: []peer.PeerStatus{{Name: id.Name, Address: id.Address, Version: version}},
		Health: []health.Warning{
			health.New(health.PeerNotServing, id.Name, "controld is not running or did not answer").WithNextStep("Run `controld status` on that host to see why."),
		},
	}
	return buildReport(ctx, reportParts(sources), status, "The other peers, the cluster's warnings, the pods, the usage, the backups and Ceph are missing, "+
		"and the workloads may be outdated, because this report was made from the files of one peer."), nil
}

// reportFromDaemon returns the report that the local daemon has created and redacted.
func reportFromDaemon(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	response, err := hostapi.Open(ctx, peer.NewAdmin(peer.AdminSocket), reportRoute, hostapi.None{})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return io.ReadAll(response.Body)
}
