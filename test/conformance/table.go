package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The page that contains the generated table, and the markers around the table.
const (
	tablePage  = "docs/reference/conformance.md"
	tableBegin = "<!-- written by test/conformance from zz_upstream.txt -->\n"
	tableEnd   = "<!-- end of what is written -->\n"
)

// recordResults merges the results of a non-conformance run into the record and regenerates the table. packageDir is
// this package's directory.
func recordResults(packageDir string, all []string, rs records, causes map[string]string) error {
	path := filepath.Join(packageDir, recordFile)
	r, err := readRecord(path)
	if err != nil {
		return err
	}
	r = r.merge(all, rs)
	if err := r.write(path); err != nil {
		return err
	}
	return writeTable(packageDir, r, causes)
}

// rewriteTable regenerates the table from the record. If out is set, it first merges the results there, from a run that
// was killed before it recorded them.
func rewriteTable(packageDir, out string) error {
	path := filepath.Join(packageDir, recordFile)
	r, err := readRecord(path)
	if err != nil {
		return err
	}
	causes, err := readExpected(filepath.Join(packageDir, othersList))
	if err != nil {
		return err
	}
	if out != "" {
		rs, err := load(out)
		if err != nil {
			return err
		}
		r = r.merge(slices.Collect(maps.Keys(r)), rs)
		if err := r.write(path); err != nil {
			return err
		}
	}
	return writeTable(packageDir, r, causes)
}

// writeTable puts the table of r into its page.
func writeTable(packageDir string, r stateByTestName, causes map[string]string) error {
	path := filepath.Join(packageDir, "..", "..", tablePage)
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, hasBegin := strings.Cut(string(page), tableBegin)
	_, after, hasEnd := strings.Cut(rest, tableEnd)
	if !hasBegin || !hasEnd {
		return fmt.Errorf("%s lacks the lines %q and %q, which enclose the table", path, tableBegin, tableEnd)
	}
	return os.WriteFile(path, []byte(before+tableBegin+renderResultsTable(r, causes)+tableEnd+after), 0o644)
}

// renderResultsTable renders the results of the tests in scope as Markdown: counts by SIG, failure causes and exclusion reasons.
func renderResultsTable(r stateByTestName, causes map[string]string) string {
	type row struct{ all, conformance, passed, failed, skipped, notRun int }
	rows := map[string]*row{}
	sum := &row{}
	fails, excluded := map[string]int{}, map[string]int{}
	for name, s := range r {
		of := rows[sig(name)]
		if of == nil {
			of = &row{}
			rows[sig(name)] = of
		}
		for _, c := range []*row{of, sum} {
			c.all++
			switch s {
			case inConformance:
				c.conformance++
			case passed:
				c.passed++
			case failed:
				c.failed++
			case skipped:
				c.skipped++
			default:
				c.notRun++
			}
		}
		switch s {
		case failed:
			fails[cmp.Or(causes[name], "not investigated yet")]++
		case neverRun:
			excluded[cmp.Or(exclusionReason(name), "the test has not run yet, or the machine was too busy for a reliable result")]++
		}
	}
	var b strings.Builder
	b.WriteString("\n| SIG | tests | conformance | passed | failed | skipped | not run |\n|---|---:|---:|---:|---:|---:|---:|\n")
	line := func(name string, c *row) {
		fmt.Fprintf(&b, "| %s | %d | %d | %d | %d | %d | %d |\n", name, c.all, c.conformance, c.passed, c.failed, c.skipped, c.notRun)
	}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		line(name, rows[name])
	}
	line("all", sum)
	list := func(title string, of map[string]int) {
		if len(of) == 0 {
			return
		}
		fmt.Fprintf(&b, "\n| %s | tests |\n|---|---:|\n", title)
		for _, why := range slices.SortedFunc(maps.Keys(of), func(x, y string) int {
			return cmp.Or(cmp.Compare(of[y], of[x]), strings.Compare(x, y))
		}) {
			fmt.Fprintf(&b, "| %s | %d |\n", why, of[why])
		}
	}
	list("cause of failure", fails)
	list("reason for not running", excluded)
	b.WriteString("\n")
	return b.String()
}
