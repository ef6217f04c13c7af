package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const slowestCount = 15

// printSlowest lists the slowest top-level tests in the result files.
func printSlowest(screen io.Writer, paths []string) error {
	var tests []event
	for _, path := range paths {
		results, err := readResults(path)
		if err != nil {
			return err
		}
		tests = append(tests, results...)
	}
	if len(tests) == 0 {
		return nil
	}
	slices.SortStableFunc(tests, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	text := "slowest tests:\n"
	for _, e := range tests[:min(len(tests), slowestCount)] {
		text += fmt.Sprintf("%8.1f s  %s\n", e.Elapsed, e.subject())
	}
	_, err := io.WriteString(screen, text)
	return err
}

// readResults returns the results of the top-level tests, except those from Go's test cache, which took no time.
func readResults(path string) ([]event, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var results []event
	cached := map[string]bool{}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		if e.isResult() && e.isTopLevelTest() {
			results = append(results, e)
		}
		if packageResult.MatchString(e.Output) && strings.Contains(e.Output, "\t(cached)") {
			cached[e.Package] = true
		}
	}
	return slices.DeleteFunc(results, func(e event) bool { return cached[e.Package] }), nil
}
