package podlogs

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_PagesOfSeveralNodesHaveEachRecordOnce(t *testing.T) {
	property.Check(t, 300, func(t *rapid.T) {
		var nodes [3][]*podlogsapi.Record
		var want []*podlogsapi.Record
		atTime := map[int64]int{}
		for _, at := range rapid.SliceOfN(rapid.Int64Range(1, 60), 0, 80).Draw(t, "times") {
			if atTime[at]++; atTime[at] > 3 { // Those of one time must fit on a page.
				continue
			}
			r := &podlogsapi.Record{Time: time.Unix(0, at), Text: strings.Repeat("x", rapid.IntRange(0, 40).Draw(t, "length"))}
			node := rapid.IntRange(0, 2).Draw(t, "node")
			nodes[node], want = append(nodes[node], r), append(want, r)
		}
		q := podlogsapi.Query{LimitBytes: rapid.IntRange(900, 5000).Draw(t, "limit"), Newest: rapid.Bool().Draw(t, "newest")}
		var got []*podlogsapi.Record
		for {
			merged := NewPage(q)
			for _, records := range nodes {
				page, window := NewPage(q), merged.Window()
				for _, r := range records {
					if window.Has(r.Time.UnixNano()) {
						page.Add(r)
					}
				}
				for _, r := range page.Candidates() {
					merged.Add(r)
				}
			}
			var summary podlogsapi.Summary
			records, size := merged.Finish(&summary), 0
			for _, r := range records {
				size += r.Size()
			}
			if size > q.LimitBytes {
				t.Fatalf("got a page of %d bytes, want at most %d", size, q.LimitBytes)
			}
			if q.From = summary.Next; q.Newest && summary.More {
				q.Until = records[0].Time.UnixNano() - 1
			}
			if q.Newest {
				got = slices.Concat(records, got)
			} else {
				got = append(got, records...)
			}
			if !summary.More {
				break
			}
		}
		if !slices.IsSortedFunc(got, func(a, b *podlogsapi.Record) int { return a.Time.Compare(b.Time) }) {
			t.Fatal("the records are not in time order")
		}
		if len(got) != len(want) || slices.ContainsFunc(want, func(r *podlogsapi.Record) bool { return !slices.Contains(got, r) }) {
			t.Fatalf("got %d records, want each of the %d once", len(got), len(want))
		}
	})
}

func TestPage_AdvancesPastATimeThatDoesNotFit(t *testing.T) {
	page := NewPage(podlogsapi.Query{LimitBytes: 1})
	page.Add(&podlogsapi.Record{Time: time.Unix(0, 7)})
	var summary podlogsapi.Summary
	if got := page.Finish(&summary); len(got) != 1 || summary.Next != 8 {
		t.Errorf("got %d records and Next %d, want 1 and 8", len(got), summary.Next)
	}
}

func TestSlots_OneNamespaceCannotTakeAll(t *testing.T) {
	s := Slots{Total: 2, PerNamespace: 1}
	got := []bool{s.TryAcquire("a"), s.TryAcquire("a"), s.TryAcquire("b"), s.TryAcquire("c")}
	if want := []bool{true, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	go s.Release("a")
	if err := s.Acquire(t.Context(), "c"); err != nil {
		t.Error(err)
	}
}
