// Command chart draws a benchmark's results as an SVG bar chart of the ratios between Tripod and the other program.
//
//	chart FILE >OUTPUT.svg
//
// FILE is a result file of a benchmark, .tripod/bench/NAME.json, or one of the published files in docs/benchmarks.
// The tests of this package generate the manual's benchmark tables and charts from the published files.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: chart FILE >OUTPUT.svg")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "chart:", err)
		os.Exit(1)
	}
}

func run(file string) error {
	r, err := readResults(file)
	if err != nil {
		return err
	}
	svg, err := drawChart(r)
	if err != nil {
		return fmt.Errorf("draw %s: %w", file, err)
	}
	_, err = fmt.Print(svg)
	return err
}
