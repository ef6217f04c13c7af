package sitesections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	deferredPrefix = "/tripod/site-deferred/"
	deferredKey    = deferredPrefix + "ceph"
	deferredFormat = 1

	// pollInterval applies only while work is stored.
	pollInterval = 2 * time.Second
	// After a failure, the pause doubles from minRetry to maxRetry. Other work or other Ready nodes end it.
	minRetry, maxRetry = 10 * time.Second, 2 * time.Minute
	maxListed          = 6
)

// record is the stored work. It has no secret.
type record struct {
	Format int `json:"format"`
	// Cluster is the Raft cluster's ID. A restore changes that, and so voids work that may have been done or cancelled since.
	Cluster uint64            `json:"cluster,string"`
	Work    sections.Deferred `json:"work"`
	// Problems are the errors of the last attempt.
	Problems []string `json:"problems,omitempty"`

	version records.Version
}

// deferredWork stores the work that waits for hosts, and does it while this peer leads.
type deferredWork struct {
	records   records.Store
	clusterID func() uint64
	nodes     func() (ready map[string]bool, synced bool)
	// admin is this peer's socket, so that the work has the checks and the timeline entries of the commands.
	admin hostapi.Target
	log   *slog.Logger
}

func (w *deferredWork) read() (r record, err error) {
	switch r.version, err = w.records.Get(deferredKey, &r); {
	case err != nil:
		return record{}, err
	case r.Format > deferredFormat:
		return record{}, errors.New("a later release has stored the work that waits for hosts: upgrade this peer")
	case r.Cluster != w.clusterID():
		return record{version: r.version}, nil
	}
	return r, nil
}

// write stores r unless the record has changed since r was read.
func (w *deferredWork) write(ctx context.Context, r record) error {
	if r.Work.IsEmpty() {
		return w.records.Write(ctx, map[string]any{deferredKey: nil}, r.version)
	}
	r.Format, r.Cluster = deferredFormat, w.clusterID()
	return w.records.Write(ctx, map[string]any{deferredKey: r}, r.version)
}

func (w *deferredWork) replace(ctx context.Context, work sections.Deferred) error {
	return records.Retry(func() error {
		if err := w.records.ReadIndex(ctx); err != nil {
			return err
		}
		r, err := w.read()
		if err != nil || r.Work.Equal(work) || hostapi.IsDryRun(ctx) {
			return err
		}
		return w.write(ctx, record{Work: work, version: r.version})
	})
}

// backoff is the pause after a failed attempt at some work with some nodes.
type backoff struct {
	work  sections.Deferred
	nodes map[string]bool
	pause time.Duration
	until time.Time
}

func (w *deferredWork) lead(ctx context.Context) error {
	changed := w.records.Changes(ctx, deferredPrefix)
	var retry backoff
	for lastError := ""; ; {
		var poll <-chan time.Time
		idle, err := w.advance(ctx, &retry)
		if !idle {
			poll = time.After(pollInterval)
		}
		if err != nil && ctx.Err() == nil && err.Error() != lastError {
			lastError = err.Error()
			w.log.Warn("cannot continue the work of the site file", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-poll:
		}
	}
}

// advance removes finished work from the record, or else runs one step. It rereads the record for each step, so that the
// operator can cancel the rest. A step is idempotent, so the next leader follows one that is under way.
func (w *deferredWork) advance(ctx context.Context, retry *backoff) (idle bool, _ error) {
	if err := w.records.ReadIndex(ctx); err != nil {
		return false, err
	}
	r, err := w.read()
	if err != nil || r.Work.IsEmpty() {
		return err == nil, err
	}
	layout, err := hostapi.Call(ctx, w.admin, cephapi.LayoutRoute, hostapi.None{})
	if err != nil {
		return false, err
	}
	if remaining := r.Work.Remaining(layout); !remaining.Equal(r.Work) {
		return false, w.write(ctx, record{Work: remaining, version: r.version})
	}
	nodes, _ := w.nodes()
	if !retry.work.Equal(r.Work) || !maps.Equal(retry.nodes, nodes) {
		*retry = backoff{work: r.Work, nodes: nodes}
	}
	if time.Now().Before(retry.until) {
		return false, nil
	}
	problems := w.runFirstPossible(ctx, r, r.Work.DueSteps(w.admin, layout, nodes))
	if len(problems) > 0 {
		retry.pause = min(max(2*retry.pause, minRetry), maxRetry)
		retry.until = time.Now().Add(retry.pause)
	}
	if slices.Equal(problems, r.Problems) {
		return false, nil
	}
	r.Problems = problems
	return false, w.write(ctx, r)
}

// runFirstPossible returns the errors of all steps if none has succeeded.
func (w *deferredWork) runFirstPossible(ctx context.Context, r record, steps []sections.Step) (problems []string) {
	for _, step := range steps {
		err := step.Check(ctx)
		if err == nil {
			if current, err := w.read(); err != nil || current.version != r.version { // A check can take a minute.
				return problems
			}
			w.log.Info("doing work of the site file that has waited for hosts", "key", step.Key, "step", step.Description)
			err = step.Run(ctx, io.Discard) // The leader logs the progress of every change of Ceph.
		}
		if err == nil || errors.Is(err, sections.ErrUnverified) { // The nodes and Ceph have warnings of their own.
			return nil
		}
		problems = append(problems, fmt.Sprintf("cannot %s (%s): %.2000s", step.Description, step.Key, strings.ReplaceAll(err.Error(), "\n", " ")))
	}
	return problems
}

func (w *deferredWork) warnings() []health.Warning {
	r, err := w.read()
	if err != nil {
		return health.FromMessages(health.SiteWorkFailing, "", err.Error())
	}
	if r.Work.IsEmpty() {
		return nil
	}
	nodes, _ := w.nodes()
	return slices.Concat(
		health.FromMessages(health.SiteWorkFailing, "", shorten(r.Problems)...),
		health.FromMessages(health.SiteWorkWaiting, "", shorten(r.Work.Describe(nodes))...))
}

func shorten(messages []string) []string {
	if len(messages) <= maxListed+1 {
		return messages
	}
	return append(messages[:maxListed:maxListed], fmt.Sprintf("the same applies to %d more disks", len(messages)-maxListed))
}
