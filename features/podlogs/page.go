package podlogs

import (
	"cmp"
	"math"
	"slices"

	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
)

// Window is a range of nanoseconds since the Unix epoch that includes both ends.
type Window struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// WindowOf returns the range from a query's Since to its Until.
func WindowOf(q podlogsapi.Query) Window {
	return Window{From: q.Since, To: cmp.Or(q.Until, math.MaxInt64)}
}

// Has reports whether a time is in the window.
func (w Window) Has(t int64) bool { return w.From <= t && t <= w.To }

// Intersect returns the times that are in both windows.
func (w Window) Intersect(other Window) Window {
	return Window{From: max(w.From, other.From), To: min(w.To, other.To)}
}

// Page selects the oldest or the newest of the records that it is given in any order. It holds about twice the query's
// limit at most. It is not safe for concurrent use.
type Page struct {
	limit   int
	newest  bool
	window  Window
	records []*podlogsapi.Record
	size    int
}

// NewPage returns an empty page for the records of a query.
func NewPage(q podlogsapi.Query) *Page {
	window := WindowOf(q)
	window.From = max(window.From, q.From)
	return &Page{limit: cmp.Or(q.LimitBytes, podlogsapi.DefaultLimitBytes), newest: q.Newest, window: window}
}

// Limit returns the page's size in the units of Record.Size.
func (p *Page) Limit() int { return p.limit }

// Window returns the times of the records that can still get onto the page. It shrinks as the page fills.
func (p *Page) Window() Window { return p.window }

// Add offers a record, which the page then owns.
func (p *Page) Add(r *podlogsapi.Record) {
	if !p.window.Has(r.Time.UnixNano()) {
		return
	}
	p.records, p.size = append(p.records, r), p.size+r.Size()
	if p.size > 2*p.limit {
		p.Candidates()
	}
}

// Candidates returns the records that fit, and the first that does not, in time order. That one makes a page with the
// same limit overflow too, so a peer does not depend on a node's claim of where its answer ends.
func (p *Page) Candidates() []*podlogsapi.Record {
	slices.SortStableFunc(p.records, func(a, b *podlogsapi.Record) int { return a.Time.Compare(b.Time) })
	if p.newest {
		slices.Reverse(p.records)
	}
	p.size = 0
	for i, r := range p.records {
		if p.size += r.Size(); p.size <= p.limit {
			continue
		}
		p.records = slices.Delete(p.records, i+1, len(p.records))
		if p.newest {
			p.window.From = r.Time.UnixNano()
		} else {
			p.window.To = r.Time.UnixNano()
		}
		break
	}
	if p.newest {
		slices.Reverse(p.records)
	}
	return p.records
}

// Finish returns the page in time order, and sets More and Next. It ends between two times, so that the next page
// repeats no record. Records are skipped only if those of a single nanosecond exceed the limit.
func (p *Page) Finish(summary *podlogsapi.Summary) []*podlogsapi.Record {
	records := p.Candidates()
	if p.size <= p.limit {
		return records
	}
	edge := p.window.To
	if p.newest {
		edge = p.window.From
	}
	next := edge
	if isAtEdge := func(r *podlogsapi.Record) bool { return r.Time.UnixNano() == edge }; isAtEdge(records[0]) && isAtEdge(records[len(records)-1]) {
		next = min(edge, math.MaxInt64-1) + 1
	} else {
		records = slices.DeleteFunc(records, isAtEdge)
	}
	summary.More = true
	if !p.newest {
		summary.Next = next
	}
	return records
}
