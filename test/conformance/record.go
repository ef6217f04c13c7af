package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// recordFile holds how each of upstream's other tests ended the last time that it ran, whoever ran it: what the table of
// docs/conformance.md is made from. It is committed; each run of them brings it up to date.
const recordFile = "zz_upstream.txt"

// States in recordFile alone.
const (
	notYet    state = "-"           // has not run
	elsewhere state = "conformance" // make conformance runs it, and expected.txt judges it
)

// record is the content of recordFile: of each test's name its state.
type record map[string]state

// readRecord reads recordFile. One that is not there has no test.
func readRecord(path string) (record, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r, err := parseRecord(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// parseRecord reads lines of a state and a name. Those that begin with # are skipped.
func parseRecord(from io.Reader) (record, error) {
	r := record{}
	lines := bufio.NewScanner(from)
	for n := 1; lines.Scan(); n++ {
		line := lines.Text()
		if strings.HasPrefix(line, "#") {
			continue
		}
		word, name, _ := strings.Cut(line, " ")
		if s := state(word); name == "" || !slices.Contains([]state{passed, failed, skipped, notYet, elsewhere}, s) {
			return nil, fmt.Errorf("line %d: %q is no state and name of a test", n, line)
		}
		r[name] = state(word)
	}
	return r, lines.Err()
}

// take returns the record of the tests that upstream has now, with what a run brought. Where all are of one of its two
// programs, those of the other stay.
func (r record) take(all []string, run records) record {
	next, listed := record{}, map[bool]bool{}
	for _, name := range all {
		listed[strings.HasPrefix(name, ofNode)] = true
	}
	for name, s := range r {
		if !listed[strings.HasPrefix(name, ofNode)] {
			next[name] = s
		}
	}
	for _, name := range all {
		switch {
		case !inScope(name):
		case isConformance(name):
			next[name] = elsewhere
		default:
			next[name] = cmp.Or(r[name], notYet)
		}
	}
	for _, t := range run {
		if s, ok := next[t.Name]; ok && s != elsewhere && t.Message != notRun {
			next[t.Name] = t.State
		}
	}
	return next
}

// write writes what parseRecord reads, in order of the names.
func (r record) write(path string) error {
	var b strings.Builder
	b.WriteString("# How upstream's tests beyond conformance ended the last time that each ran. Written by make upstream.\n")
	names := make([]string, 0, len(r))
	for name := range r {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		fmt.Fprintf(&b, "%s %s\n", r[name], name)
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}
