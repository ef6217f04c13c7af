package supportbundle

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

// MinBytes is the lowest size limit.
const MinBytes = 1 << 20

// Options are the operator's choices.
type Options struct {
	// MaxBytes limits the size of the archive, both compressed and uncompressed. It must be at least MinBytes.
	MaxBytes int64
	// Timeout limits the collection. What has been collected by then is still written.
	Timeout time.Duration
	// Nodes names the nodes to collect files from, besides the peers. If it is empty, all nodes are included.
	Nodes []string
	// AllowPartialRedaction includes journals, Events and the report even if some secret values cannot be read.
	AllowPartialRedaction bool
	// Version is the version of this program.
	Version string
	// Progress receives one line for each step and each host.
	Progress io.Writer
}

// Sources are the inputs of a bundle.
type Sources struct {
	Config peer.Config
	// Peers must include this host.
	Peers   []hostclient.Host
	Objects *ObjectReader
	// Origin tells the reader of the index where the objects come from.
	Origin string
	// SkipNodes is set in a test restore, whose Nodes belong to another cluster.
	SkipNodes    bool
	Target       hostclient.TargetFunc
	CollectLocal func(ctx context.Context, maxBytes int) []hostdiagnostics.File
	// Report returns the redacted HTML page.
	Report func(ctx context.Context, nodes []*corev1.Node, redactor *redact.Redactor) ([]byte, error)
}

// Result describes a bundle that was written.
type Result struct {
	// Hosts counts all selected hosts, and MissingHosts those of which the bundle has no files.
	Hosts, MissingHosts int
	// Complete is set if the hosts are all known, all have sent their files, and all objects and secret values were read.
	// It ignores the size limit of single files, and single commands that a host cannot run.
	Complete bool
	// Totals says how many paths the index lists as missing, withheld and truncated.
	Totals string
}

// collector holds the state of one call of Write.
type collector struct {
	Sources
	options          Options
	redactor         *redact.Redactor
	withholdFreeText bool
	archive          *archive
	index            *index
	abort            context.CancelCauseFunc
}

// Write writes a bundle to w. Whatever cannot be collected is listed in the bundle's index, and is not an error.
func Write(ctx context.Context, w io.Writer, sources Sources, options Options) (Result, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	collecting, cancel := context.WithTimeout(ctx, options.Timeout)
	defer cancel()
	// Half of the reserve is for the index. The rest covers the end of the archive and incompressible data.
	reserve := options.MaxBytes / 16
	c := &collector{Sources: sources, options: options, abort: abort, archive: newArchive(w, options.MaxBytes-reserve, time.Now())}

	readingStore, stopReading := context.WithTimeout(collecting, options.Timeout/2) // The rest is for the hosts.
	defer stopReading()
	nodes, nodesErr := c.Objects.Nodes(readingStore)
	if c.SkipNodes {
		nodes = nil
	}
	targets, err := planTargets(hostclient.Hosts{Peers: c.Peers, Nodes: hostclient.Nodes(nodes)}, options.Nodes)
	if err != nil {
		return Result{}, err
	}
	redaction := c.loadRedactor(readingStore)
	c.index = &index{redactor: c.redactor, linesByState: map[string][]string{}}
	if nodesErr != nil {
		c.index.add(stateMissing, "hosts", "the list of nodes is incomplete: "+nodesErr.Error())
	}
	c.progress("Summarizing objects")
	c.addSummaries(readingStore, c.archive.freeBytes()/4)
	c.progress("Creating the report")
	c.addReport(readingStore, nodes)
	c.progress("Collecting files from the hosts")
	divideSpace(targets, c.archive.freeBytes())
	result := Result{Hosts: len(targets), MissingHosts: c.addHosts(collecting, targets)}
	if err := context.Cause(ctx); err != nil {
		return Result{}, err
	}
	result.Totals = c.index.totals()
	result.Complete = nodesErr == nil && result.MissingHosts == 0 && !c.withholdFreeText && !c.index.lacksClusterData()
	return result, c.archive.finish(c.indexHeader(result, redaction) + c.index.format(int(reserve/2)))
}

// loadRedactor sets c.redactor and c.withholdFreeText, and returns a description of the redaction for the index.
func (c *collector) loadRedactor(ctx context.Context) string {
	c.progress("Reading the secret values to remove")
	var err error
	if c.redactor, err = NewRedactor(ctx, c.Objects, c.Config); err == nil {
		return "by pattern and by the cluster's secret values"
	}
	problem := "some secret values cannot be read: " + printable(c.redactor, err.Error())
	c.progress("Warning: %s", problem)
	if c.withholdFreeText = !c.options.AllowPartialRedaction; c.withholdFreeText {
		c.progress("Journals, Events, status messages and the report are withheld. To include them, use --allow-partial-redaction and review the bundle.")
	}
	return "PARTIAL, because " + problem
}

func (c *collector) addReport(ctx context.Context, nodes []*corev1.Node) {
	const path = "report.html"
	if c.withholdFreeText {
		c.index.add(stateWithheld, path, reasonWithheld)
		return
	}
	switch page, err := c.Report(ctx, nodes, c.redactor); {
	case err != nil:
		c.index.add(stateMissing, path, err.Error())
	case int64(len(page)) > c.archive.freeBytes()/2:
		c.index.add(stateMissing, path, reasonSizeLimit)
	default:
		c.addFile(path, page)
	}
}

// addFile writes content that is already redacted. A write error ends the collection.
func (c *collector) addFile(path string, content []byte) {
	switch fits, err := c.archive.add(path, content); {
	case err != nil:
		c.abort(err)
	case !fits:
		c.index.add(stateMissing, path, reasonSizeLimit)
	}
}

func (c *collector) indexHeader(result Result, redaction string) string {
	var b strings.Builder
	b.WriteString("Tripod support bundle, format 1\n\n")
	fmt.Fprintf(&b, "Created:    %s by controld %s\n", c.archive.created.UTC().Format(time.RFC3339), c.options.Version)
	fmt.Fprintf(&b, "Objects:    %s\n", c.Origin)
	fmt.Fprintf(&b, "Redaction:  %s\n", redaction)
	fmt.Fprintf(&b, "Size limit: %d bytes\n", c.options.MaxBytes)
	fmt.Fprintf(&b, "Hosts:      %d of %d collected", result.Hosts-result.MissingHosts, result.Hosts)
	if len(c.options.Nodes) > 0 {
		b.WriteString(", selected with --node")
	}
	fmt.Fprintf(&b, "\nItems:      %s\n\n", result.Totals)
	return b.String()
}

func (c *collector) progress(format string, args ...any) {
	fmt.Fprintf(c.options.Progress, format+"\n", args...)
}
