//go:build system

package differential

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

var (
	historyCount = flag.Int("histories", 54, "the number of histories, whose seeds count up from TRIPOD_TEST_SEED")
	onlySeeds    = flag.String("seeds", "", "a comma-separated list of the seeds to run instead")
	onlySteps    = flag.String("steps", "", "a comma-separated list of the steps to keep in each history")
	shrinkLimit  = flag.Int("shrink", 1, "the number of failing histories to shrink")
)

// concurrency is the number of histories that run at once. They share the waits between their actions.
const concurrency = 250

func TestMain(m *testing.M) { plane.Main(m, true) }

func TestHistories_MatchUpstream(t *testing.T) {
	histories := selectHistories(t)
	l := startLab(t, "")
	results := make([]result, len(histories))
	workqueue.ParallelizeUntil(t.Context(), concurrency, len(histories), func(i int) {
		r := l.run(histories[i], "history")
		if r.failed() {
			t.Log(r)
			if r.err == nil && l.upstreamCanAgree(r) {
				r.explanation = upstreamVaries
				t.Logf("history %d: in a repetition, upstream gave Tripod's result", r.history.seed)
			} else {
				t.Errorf("history %d has failed", r.history.seed)
			}
		}
		results[i] = r
	})

	endings, total, early := map[string]int{}, map[string]int{}, map[string]int{}
	comparisons := 0
	var failed []result
	for _, r := range results {
		endings[r.ending()]++
		total[r.history.family]++
		comparisons += len(r.actions)
		if r.failed() {
			failed = append(failed, r)
		} else if r.difference != nil {
			early[r.history.family]++
		}
	}
	t.Logf("differential: %d histories with %d comparisons; CPU time of Tripod %s, of upstream %s", len(histories), comparisons,
		l.sides[ours].plane.CPU(t).Round(time.Second), l.sides[upstream].plane.CPU(t).Round(time.Second))
	for _, ending := range slices.Sorted(maps.Keys(endings)) {
		t.Logf("differential: %d %s", endings[ending], ending)
	}
	for family, n := range early {
		if limit := 2 + total[family]/2; n > limit {
			t.Errorf("%d of %d %s histories ended early, want at most %d: the explanations hide too much", n, total[family], family, limit)
		}
	}
	for _, r := range failed[:min(len(failed), *shrinkLimit)] {
		t.Errorf("after shrinking: %s", l.shrink(r, "history"))
	}
}

func selectHistories(t *testing.T) []history {
	seeds, steps := parseNumbers(t, *onlySeeds), parseNumbers(t, *onlySteps)
	if len(seeds) == 0 {
		for i := range *historyCount {
			seeds = append(seeds, int(testseed.Get(t))+i)
		}
	}
	var histories []history
	for _, seed := range seeds {
		h := generate(seed)
		if len(steps) > 0 {
			h = h.filter(func(s step) bool { return slices.Contains(steps, s.number) })
		}
		histories = append(histories, h)
	}
	return histories
}

func parseNumbers(t *testing.T, list string) (numbers []int) {
	for word := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(word)
		if err != nil || n < 0 {
			t.Fatalf("got the list %q, want numbers such as 1,4,7", list)
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// The endings of a history, besides the reasons in explanations.
const (
	completed      = "ran to their end without a difference"
	upstreamVaries = "upstream's own result varies"
)

// result is the outcome of one run of a history.
type result struct {
	history history
	// actions describes what was done before each comparison, and upstreamViews has upstream's side of each.
	actions       []string
	upstreamViews []view
	lastStep      int
	difference    *difference
	explanation   string
	// err is a failure of the test itself, such as an invalid request.
	err error
}

func (r result) failed() bool { return r.err != nil || r.difference != nil && r.explanation == "" }

func (r result) ending() string {
	switch {
	case r.failed():
		return "failed"
	case r.difference == nil:
		return completed
	}
	return "ended early: " + r.explanation
}

func (r result) String() string {
	var steps []string
	for _, s := range r.executed().steps {
		steps = append(steps, strconv.Itoa(s.number))
	}
	outcome := fmt.Sprint(r.err)
	if r.difference != nil {
		outcome = r.difference.String()
	}
	return fmt.Sprintf("history %d (%s) %s\n  %s\n%s\nRepeat it with: make suite NAME=differential SEEDS=%d STEPS=%s",
		r.history.seed, r.history.family, r.ending(), strings.Join(r.actions, "\n  "), outcome, r.history.seed, strings.Join(steps, ","))
}

// executed returns the history without the steps that the run did not reach.
func (r result) executed() history {
	return r.history.filter(func(s step) bool { return s.number <= r.lastStep })
}

// upstreamCanAgree repeats a history that has differed, and reports whether upstream then gives Tripod's first result.
// Tripod's side of the repetition is ignored, so a fault that shows only sometimes still fails the test.
func (l *lab) upstreamCanAgree(r result) bool {
	last := len(r.actions) - 1
	again := l.run(r.executed(), "history")
	return len(again.upstreamViews) > last && compare(twin[view]{r.difference.views[ours], again.upstreamViews[last]}) == nil
}
