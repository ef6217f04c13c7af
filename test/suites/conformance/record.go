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

// recordFile holds the latest result of each upstream test outside the conformance suite. It is committed, every run
// updates it, and the table in docs/reference/conformance.md is generated from it.
const recordFile = "zz_upstream.txt"

// These states appear only in recordFile.
const (
	neverRun      state = "-"           // has not run
	inConformance state = "conformance" // run by make suite NAME=conformance and checked against expected.txt
)

// stateByTestName maps each test name in recordFile to its state.
type stateByTestName map[string]state

// readRecord reads recordFile. A missing file yields an empty record.
func readRecord(path string) (stateByTestName, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return stateByTestName{}, nil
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
func parseRecord(from io.Reader) (stateByTestName, error) {
	r := stateByTestName{}
	lines := bufio.NewScanner(from)
	for n := 1; lines.Scan(); n++ {
		line := lines.Text()
		if strings.HasPrefix(line, "#") {
			continue
		}
		word, name, _ := strings.Cut(line, " ")
		if s := state(word); name == "" || !slices.Contains([]state{passed, failed, skipped, neverRun, inConformance}, s) {
			return nil, fmt.Errorf("line %d: got %q, want a state and a test name", n, line)
		}
		r[name] = state(word)
	}
	return r, lines.Err()
}

// merge returns a record of the current upstream tests, all, updated with the results of a run. If all lists the tests
// of only one of the two upstream binaries, the entries of the other are kept.
func (r stateByTestName) merge(all []string, run records) stateByTestName {
	next, listed := stateByTestName{}, map[bool]bool{}
	for _, name := range all {
		listed[strings.HasPrefix(name, nodeTestPrefix)] = true
	}
	for name, s := range r {
		if !listed[strings.HasPrefix(name, nodeTestPrefix)] {
			next[name] = s
		}
	}
	for _, name := range all {
		switch {
		case !inScope(name):
		case isConformance(name):
			next[name] = inConformance
		default:
			next[name] = cmp.Or(r[name], neverRun)
		}
	}
	for _, t := range run {
		if s, ok := next[t.Name]; ok && s != inConformance && t.Message != notRun {
			next[t.Name] = t.State
		}
	}
	return next
}

// write writes what parseRecord reads, in order of the names.
func (r stateByTestName) write(path string) error {
	var b strings.Builder
	b.WriteString("# How upstream's tests beyond conformance ended the last time that each ran. Written by make suite NAME=upstream.\n")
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
