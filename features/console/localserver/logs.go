package localserver

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	maxLogLines       = 2000
	maxMissingNotices = 5
	followInterval    = time.Second
	searchTimeout     = time.Minute
	// clockOverlap makes a poll repeat the end of the previous one, because the nodes' clocks differ.
	clockOverlap = 10 * time.Second
	// Only a search of all nodes finds a pod that has started on another one. The pause after it is wideSearchFactor times
	// as long as it took, so that it costs the peer little in a large site.
	wideSearchFactor   = 200
	maxWideSearchPause = 3 * time.Minute
)

func (s *Server) serveLogs(w http.ResponseWriter, r *http.Request) {
	q, err := hostapi.Route[consoleapi.LogQuery, hostapi.Raw]{}.Decode(r)
	search := podlogsapi.Query{
		Namespace: q.Namespace, Kind: strings.ToLower(q.Kind), Name: q.Name, Grep: q.Grep, Newest: true, Tail: maxLogLines,
		Since: max(1, time.Now().Add(-cmp.Or(q.Since, time.Hour).Abs()).UnixNano()),
	}
	if err == nil {
		err = search.Validate()
	}
	if err != nil {
		writeFailure(w, consoleapi.Failure{Reason: consoleapi.ReasonInvalid, Message: err.Error()})
		return
	}
	reader := newLogReader(s.peers, search)
	lines, err := reader.next(r.Context())
	for retries := 5; retries > 0 && statusCode(err) == http.StatusTooManyRequests && delay.Sleep(r.Context(), followInterval); retries-- {
		lines, err = reader.next(r.Context())
	}
	if err != nil {
		writeFailure(w, FailureOf(err))
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	failing := false
	for writeLines(w, lines) == nil && q.Follow && delay.Sleep(r.Context(), reader.pause()) {
		lines, err = reader.next(r.Context())
		if err != nil && !failing && statusCode(err) != http.StatusTooManyRequests {
			lines, failing = []consoleapi.LogLine{{Notice: "New lines cannot be read at the moment. " + FailureOf(err).Message}}, true
		} else if err == nil && failing {
			lines, failing = append([]consoleapi.LogLine{{Notice: "New lines can be read again."}}, lines...), false
		}
	}
}

func writeLines(w http.ResponseWriter, lines []consoleapi.LogLine) error {
	encoder := json.NewEncoder(w)
	for _, line := range lines {
		if err := encoder.Encode(line); err != nil {
			return err
		}
	}
	return http.NewResponseController(w).Flush()
}

// logReader repeats a search, and returns each line once.
type logReader struct {
	peer  hostapi.Target
	query podlogsapi.Query
	// ticket comes from the last search that the audit log has recorded.
	ticket string
	// streams has the newest record of each stream that was returned.
	streams map[logStream]podlogsapi.Record
	// newest is the time of the newest record, and newestAtWideSearch what it was after the last search of all nodes.
	newest, newestAtWideSearch time.Time
	nextWideSearch             time.Time
	// missing has the nodes that the last search of all nodes has named.
	missing map[string]bool
}

// logStream identifies records whose times do not go backwards.
type logStream struct {
	podUID, container, stream string
	restart                   int
}

func newLogReader(peer hostapi.Target, q podlogsapi.Query) *logReader {
	return &logReader{peer: peer, query: q, streams: map[logStream]podlogsapi.Record{}}
}

func (l *logReader) next(ctx context.Context) ([]consoleapi.LogLine, error) {
	q, began := l.query, time.Now()
	isFirst, isWide, from := l.nextWideSearch.IsZero(), !began.Before(l.nextWideSearch), l.newestAtWideSearch
	if !isWide {
		if q.Nodes, from = l.knownNodes(), l.newest; len(q.Nodes) == 0 {
			return nil, nil
		}
	}
	if !from.IsZero() {
		q.Since = max(q.Since, from.Add(-clockOverlap).UnixNano())
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var records []podlogsapi.Record
	repeated := false
	summary, err := l.search(ctx, q, func(r podlogsapi.Record) error {
		if last, seen := l.streams[streamOf(r)]; seen && !r.Time.After(last.Time) {
			repeated = true
		} else {
			records = append(records, r)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var lines []consoleapi.LogLine
	switch {
	case len(records) >= maxLogLines, summary.More && !repeated:
		lines = append(lines, consoleapi.LogLine{Notice: "Earlier lines may be left out here. `kubectl tripod logs` shows all of them."})
	case isFirst && summary.Containers == 0:
		lines = append(lines, consoleapi.LogLine{Notice: "No node that answered has logs of this workload from that period."})
	}
	for i, r := range records {
		if i >= len(records)-maxLogLines {
			lines = append(lines, lineOf(r))
		}
		l.streams[streamOf(r)] = podlogsapi.Record{Time: r.Time, Node: r.Node}
		// A node whose clock is far ahead must not hide the lines of the others.
		if r.Time.After(l.newest) && r.Time.Before(began.Add(clockOverlap)) {
			l.newest = r.Time
		}
	}
	if isWide {
		l.newestAtWideSearch, l.nextWideSearch = l.newest, time.Now().Add(min(wideSearchFactor*time.Since(began), maxWideSearchPause))
		if len(l.streams) > maxLogLines { // No later search reaches back to these.
			maps.DeleteFunc(l.streams, func(_ logStream, r podlogsapi.Record) bool { return r.Time.Before(l.newest.Add(-clockOverlap)) })
		}
	}
	return append(lines, l.newlyMissing(summary.Missing, isWide)...), nil
}

// search polls while the peer accepts its ticket, and otherwise makes a search that the audit log records.
func (l *logReader) search(ctx context.Context, q podlogsapi.Query, each func(podlogsapi.Record) error) (podlogsapi.Summary, error) {
	if poll := q; l.ticket != "" {
		poll.Ticket = l.ticket
		if summary, err := podlogsapi.Follow(ctx, l.peer, poll, each); statusCode(err) != http.StatusPreconditionRequired {
			return summary, err
		}
	}
	summary, err := podlogsapi.Search(ctx, l.peer, q, each)
	l.ticket = summary.Ticket
	return summary, err
}

// pause is the time between two polls. It keeps the peer's requests to nodes at about ten a second.
func (l *logReader) pause() time.Duration {
	return followInterval * time.Duration(1+len(l.knownNodes())/10)
}

// knownNodes returns the nodes with the newest records.
func (l *logReader) knownNodes() (nodes []string) {
	for _, r := range slices.SortedFunc(maps.Values(l.streams), func(x, y podlogsapi.Record) int { return y.Time.Compare(x.Time) }) {
		if len(nodes) < podlogsapi.MaxNodes && !slices.Contains(nodes, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

func (l *logReader) newlyMissing(nodes []podlogsapi.MissingNode, isWide bool) (notices []consoleapi.LogLine) {
	before, count := l.missing, 0
	if isWide {
		l.missing = map[string]bool{}
	}
	for _, node := range nodes {
		if !before[node.Node] {
			if count++; count <= maxMissingNotices {
				notices = append(notices, consoleapi.LogLine{Notice: fmt.Sprintf("Logs of node %s are missing: %s.", node.Node, node.Reason)})
			}
		}
		l.missing[node.Node] = true
	}
	if count > maxMissingNotices {
		notices = append(notices, consoleapi.LogLine{Notice: fmt.Sprintf("Logs of %d nodes are missing in all.", count)})
	}
	return notices
}

func streamOf(r podlogsapi.Record) logStream {
	return logStream{r.PodUID, r.Container, r.Stream, r.Restart}
}

func lineOf(r podlogsapi.Record) consoleapi.LogLine {
	line := consoleapi.LogLine{Time: r.Time, Pod: r.Pod, Container: r.Container, Text: r.Text}
	switch {
	case r.Truncated:
		line.Text += " [truncated]"
	case r.Exit != nil && r.Exit.Code == podlogsapi.UnknownExitCode:
		line.Notice = fmt.Sprintf("Container %s of pod %s ended with an unknown exit code.", r.Container, r.Pod)
	case r.Exit != nil:
		line.Notice = fmt.Sprintf("Container %s of pod %s exited with code %d (%s).", r.Container, r.Pod, r.Exit.Code, cmp.Or(r.Exit.Reason, "no reason"))
	}
	return line
}
