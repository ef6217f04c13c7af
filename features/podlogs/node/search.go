package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

// drainTime is how long after a container's end the runtime may still write its last lines.
const drainTime = int64(10 * time.Second)

// search is the state of one query on this node.
type search struct {
	archive *Archive
	query   podlogs.NodeQuery
	page    *podlogs.Page
	buffer  []byte
	runs    int
}

// openRun is a run that is being searched. exit is nil while the container runs.
type openRun struct {
	runID
	pod   cri.Ref
	files logFiles
	exit  *exitRecord
}

// Search returns the candidates for a page. If it could not read everything, Summary.Missing has one entry.
func (a *Archive) Search(ctx context.Context, q podlogs.NodeQuery) ([]*podlogsapi.Record, podlogsapi.Summary, error) {
	selected, unidentified := a.selectPods(q)
	var errs []error
	s := &search{archive: a, query: q, page: podlogs.NewPage(q.Query)}
	if len(selected) > 0 {
		if err := a.slots.Acquire(ctx, q.Query.Namespace); err != nil {
			return nil, podlogsapi.Summary{}, err
		}
		defer a.slots.Release(q.Query.Namespace)
		s.buffer = make([]byte, bufferBytes)
	}
	for _, p := range selected {
		errs = append(errs, s.searchPod(ctx, p))
		if err := ctx.Err(); err != nil {
			return nil, podlogsapi.Summary{}, err
		}
	}
	summary := podlogsapi.Summary{Containers: s.runs}
	if err := errors.Join(errs...); err != nil {
		a.cfg.Log.Warn("a search of container logs is incomplete", "namespace", q.Query.Namespace, "err", err)
		summary.Missing = []podlogsapi.MissingNode{{}}
	} else if slices.ContainsFunc(unidentified, s.hasLogs) {
		summary.Missing = []podlogsapi.MissingNode{{Reason: podlogs.ReasonUnidentified}}
	}
	return s.page.Candidates(), summary, nil
}

// selectPods returns the query's pods, and those without an identity that could belong to it. A pod that this node saw
// before the namespace was created is from an earlier one, so the answer must not depend on it.
func (a *Archive) selectPods(q podlogs.NodeQuery) (selected, unidentified []*pod) {
	kind, name := q.Query.Kind, q.Query.Name
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.pods {
		switch {
		case p.ref.Namespace != q.Query.Namespace, kind == "pod" && p.ref.Name != name:
		case p.identity == nil:
			if !p.firstSeen.Before(q.NamespaceCreated) {
				unidentified = append(unidentified, p)
			}
		case p.identity.NamespaceUID != q.NamespaceUID:
		case kind == "" || kind == "pod" || slices.Contains(p.identity.Workloads, kind+"/"+name):
			selected = append(selected, p)
		}
	}
	return selected, unidentified
}

// hasLogs reports whether a pod has, or may have, logs of the query's container and time.
func (s *search) hasLogs(p *pod) bool {
	living, archived, err := s.openPod(p)
	for _, r := range living {
		r.files.close()
	}
	return err != nil || len(living) > 0 || slices.ContainsFunc(archived, func(r *run) bool {
		return s.selects(r.runID) && !r.record.endedBefore(s.query.Query.Since)
	})
}

// endedBefore reports whether a run can have no line at or after t. It does not trust a clock that has jumped back.
func (r exitRecord) endedBefore(t int64) bool {
	return r.Finished.UnixNano()+drainTime < t && !r.Exit.Started.After(r.Finished)
}

func (s *search) window() podlogs.Window { return s.page.Window().Intersect(s.query.Window) }

func (s *search) selects(id runID) bool {
	return s.query.Query.Container == "" || s.query.Query.Container == id.container
}

func (s *search) searchPod(ctx context.Context, p *pod) error {
	living, archived, err := s.openPod(p)
	errs := []error{err}
	for _, r := range living {
		s.runs++
		errs = append(errs, s.searchRun(ctx, r))
		r.files.close()
	}
	if s.query.Query.Newest { // The window then shrinks early.
		slices.Reverse(archived)
	}
	for _, r := range archived {
		if !s.selects(r.runID) || ctx.Err() != nil {
			continue
		}
		s.runs++
		if r.record.endedBefore(s.window().From) {
			continue
		}
		files, err := openArchived(r.dir)
		errs = append(errs, err, s.searchRun(ctx, openRun{runID: r.runID, pod: p.ref, files: files, exit: &r.record}))
		files.close()
	}
	return errors.Join(errs...)
}

// openPod opens a pod's files in PodLogsDir, and lists its archived runs. No run is in both results, or in neither.
func (s *search) openPod(p *pod) (living []openRun, archived []*run, err error) {
	a := s.archive
	p.moving.Lock()
	defer p.moving.Unlock()
	a.mu.Lock()
	isLiving, exits, archived := p.living, p.exits, slices.Clone(p.runs)
	a.mu.Unlock()
	if !isLiving {
		return nil, archived, nil
	}
	ids, err := livingRuns(cri.LogDir(a.cfg.PodLogsDir, p.ref))
	errs := []error{err}
	for _, id := range ids {
		if !s.selects(id) {
			continue
		}
		r := openRun{runID: id, pod: p.ref}
		if exit, hasEnded := exits[id]; hasEnded {
			r.exit = &exit
		}
		r.files, err = openLiving(a.livingLog(p, id))
		living, errs = append(living, r), append(errs, err)
	}
	return living, archived, errors.Join(errs...)
}

func (s *search) searchRun(ctx context.Context, r openRun) error {
	if slices.ContainsFunc(r.files, func(f logFile) bool { return !f.isOutside(s.window()) }) {
		if err := s.addLines(ctx, r); err != nil {
			return err
		}
	}
	if r.exit == nil {
		return nil
	}
	// The runtime can stamp the last lines after the end, but the exit belongs behind them.
	finished := r.exit.Finished.UnixNano()
	if last := r.files.lastTime(s.buffer); last > finished && last < finished+drainTime {
		finished = last
	}
	if s.window().Has(finished) {
		record := r.newRecord(finished)
		record.Exit = &r.exit.Exit
		s.page.Add(record)
	}
	return nil
}

func (r openRun) newRecord(nanoseconds int64) *podlogsapi.Record {
	return &podlogsapi.Record{
		Time: time.Unix(0, nanoseconds).UTC(), Pod: r.pod.Name, PodUID: string(r.pod.UID), Container: r.container, Restart: r.restart,
	}
}

func (s *search) addLines(ctx context.Context, r openRun) error {
	tailStart, err := s.findTail(ctx, r)
	if err != nil {
		return err
	}
	scanner := scanner{
		buffer: s.buffer, grep: []byte(s.query.Query.Grep),
		window: func() podlogs.Window {
			w := s.window()
			w.From = max(w.From, tailStart)
			return w
		},
		emit: func(l *line) {
			record := r.newRecord(l.time)
			// JSON would replace invalid bytes too, but the peer must get the size that this page has counted.
			record.Stream, record.Text, record.Truncated = string(l.stream), strings.ToValidUTF8(string(l.text), "?"), l.truncated
			s.page.Add(record)
		},
	}
	for i, f := range r.files {
		if !scanner.hasOpenLine() && f.isOutside(scanner.window()) {
			continue
		}
		if err := scanner.scan(ctx, f.content(), r.exit != nil || i < len(r.files)-1); err != nil {
			return err
		}
	}
	scanner.finish(r.exit != nil)
	return nil
}

// findTail returns the time at which the last Tail matching lines begin, or 0 if all are wanted.
func (s *search) findTail(ctx context.Context, r openRun) (start int64, err error) {
	q := s.query.Query
	if q.Newest { // No more lines than these can be candidates, so the earlier ones need not be copied.
		most := s.page.Limit()/new(podlogsapi.Record).Size() + 1
		q.Tail = min(cmp.Or(q.Tail, most), most)
	}
	if q.Tail == 0 {
		return 0, nil
	}
	window := podlogs.WindowOf(q)
	// The newest file is usually enough. A line can span files, so they are read forwards.
	for first := len(r.files) - 1; ; first = 0 {
		var ring []int64
		count := 0
		scanner := scanner{buffer: s.buffer, grep: []byte(q.Grep), window: func() podlogs.Window { return window }, emit: func(l *line) {
			if len(ring) < q.Tail {
				ring = append(ring, l.time)
			} else {
				ring[count%q.Tail] = l.time
			}
			count++
		}}
		for i, f := range r.files {
			if i < first || !scanner.hasOpenLine() && f.isOutside(window) {
				continue
			}
			if err := scanner.scan(ctx, f.content(), r.exit != nil || i < len(r.files)-1); err != nil {
				return 0, err
			}
		}
		scanner.finish(r.exit != nil)
		// The first line of each stream may be only the rest of one from the previous file.
		if count >= q.Tail+2 || first == 0 && count > q.Tail {
			return slices.Min(ring), nil
		}
		if first == 0 {
			return 0, nil
		}
	}
}
