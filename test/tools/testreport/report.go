package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	packageResult = regexp.MustCompile(`^(ok  |FAIL)\t`)
	crash         = regexp.MustCompile(`^(panic:|fatal error:|WARNING: DATA RACE)`)
)

// excerptLines is the number of lines shown from the end of a failure's output, and from the start of a crash.
const excerptLines = 40

// report turns the output of one command into its log, its JSON results and progress lines.
type report struct {
	name                string
	screen, log, events io.Writer
	listTests           bool // Show the result of every top-level test, not only of packages and failed tests.

	started, lastShown time.Time
	lastTest           string
	counts             map[string]int // top-level tests by result
	// output holds the lines of each subject until it passes or is skipped. That leaves the failed tests, and those
	// that a crash or a timeout left unfinished. Compiler messages and plain text have the empty subject.
	output   map[string][]string
	writeErr error
}

func newReport(name string, screen, log, events io.Writer) *report {
	return &report{name: name, screen: screen, log: log, events: events, started: time.Now(),
		counts: map[string]int{}, output: map[string][]string{}}
}

// add processes one line, which is either an event or plain text.
func (r *report) add(line string) {
	var e event
	if json.Unmarshal([]byte(line), &e) == nil && e.Action != "" {
		r.write(r.events, line)
	} else {
		e = event{Output: line}
	}
	switch {
	case e.Action == "run" || e.Action == "cont":
		r.lastTest = e.subject()
	case e.isResult():
		r.addResult(e)
	case e.Output != "":
		r.write(r.log, e.Output)
		if !strings.HasPrefix(e.Output, "=== ") {
			r.output[e.subject()] = append(r.output[e.subject()], e.Output)
		}
		if e.Test == "" && packageResult.MatchString(e.Output) {
			r.show(e.Output)
		}
	}
}

func (r *report) addResult(e event) {
	if e.isTopLevelTest() {
		r.counts[e.Action]++
	}
	if e.Test != "" && e.Action == "fail" || e.isTopLevelTest() && r.listTests {
		r.show(fmt.Sprintf("--- %s: %s (%.1f s)\n", strings.ToUpper(e.Action), e.subject(), e.Elapsed))
	}
	if e.Action != "fail" {
		delete(r.output, e.subject())
	}
}

func (r *report) write(w io.Writer, text string) {
	_, err := io.WriteString(w, text)
	r.writeErr = cmp.Or(r.writeErr, err)
}

func (r *report) show(text string) {
	r.write(r.screen, text)
	r.lastShown = time.Now()
}

func (r *report) showProgressIfQuiet() {
	if time.Since(r.lastShown) < time.Minute {
		return
	}
	line := fmt.Sprintf("   %s: still running after %s", r.name, r.totals())
	if r.lastTest != "" {
		line += "; last started: " + r.lastTest
	}
	r.show(line + "\n")
}

func (r *report) totals() string {
	elapsed := fmt.Sprintf("%.0f s", time.Since(r.started).Seconds())
	if len(r.counts) == 0 {
		return elapsed
	}
	return fmt.Sprintf("%s (%d passed, %d failed, %d skipped)", elapsed, r.counts["pass"], r.counts["fail"], r.counts["skip"])
}

// failures returns an excerpt of the output of everything that did not pass.
func (r *report) failures() string {
	var text strings.Builder
	for _, subject := range slices.Sorted(maps.Keys(r.output)) {
		fmt.Fprintf(&text, "-- %s\n", cmp.Or(subject, "output outside of tests"))
		lines := r.output[subject]
		tail := max(len(lines)-excerptLines, 0)
		if start := slices.IndexFunc(lines[:tail], crash.MatchString); start >= 0 {
			text.WriteString(strings.Join(lines[start:min(start+excerptLines, tail)], ""))
		}
		if tail > 0 {
			fmt.Fprintf(&text, "[the log has all %d lines]\n", len(lines))
		}
		text.WriteString(strings.Join(lines[tail:], ""))
	}
	return text.String()
}
