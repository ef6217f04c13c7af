package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

const benchmarksDir = "../../../../docs/benchmarks"

// publishedResults returns the files in docs/benchmarks by name.
func publishedResults(t *testing.T) map[string]results {
	t.Helper()
	files, err := filepath.Glob(benchmarksDir + "/*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("got %d files in docs/benchmarks (%v), want at least one", len(files), err)
	}
	all := map[string]results{}
	for _, file := range files {
		if all[filepath.Base(file)], err = readResults(file); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// TestManual_BenchmarkPagesAreCurrent fills each block, which is named after a published file, with a chart and a table.
func TestManual_BenchmarkPagesAreCurrent(t *testing.T) {
	unused := publishedResults(t)
	content := func(file string) (string, error) {
		r, ok := unused[file]
		if !ok {
			return "", errors.New("the file does not exist, or another block shows it")
		}
		delete(unused, file)
		if !slices.ContainsFunc(r.Figures, func(f result) bool { return f.Ratio != "" }) {
			return resultTable(r), nil
		}
		svg, err := drawChart(r)
		if err != nil {
			return "", err
		}
		image := strings.TrimSuffix(file, ".json") + ".svg"
		docgen.Compare(t, filepath.Join(benchmarksDir, image), svg)
		return fmt.Sprintf("![%s: a bar chart of the ratios in the table below](%s)\n\n%s", r.Title, image, resultTable(r)), nil
	}
	pages, err := filepath.Glob(benchmarksDir + "/speed*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range pages {
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want, err := docgen.FillBlocks(string(page), content)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		docgen.Compare(t, file, want)
	}
	for file := range unused {
		t.Errorf("got no page that shows %s, want a generated block with that name in one of docs/benchmarks/speed*.md", file)
	}
}

// TestPublishedResults_RatiosAgreeWithTheFigures catches transcription errors. The three numbers of a row were
// rounded separately, mostly to two digits, so they do not agree exactly.
func TestPublishedResults_RatiosAgreeWithTheFigures(t *testing.T) {
	const tolerance = 1.08
	for file, r := range publishedResults(t) {
		if r.Source == "" {
			t.Errorf("%s: got no source, want a sentence on where the figures come from", file)
		}
		for _, f := range r.Figures {
			if f.Ours == "" || f.Peer == "" {
				continue
			}
			want := floatOrZero(f.Peer) / floatOrZero(f.Ours)
			if f.Unit == "/s" { // throughput is the only quantity of which more is better
				want = 1 / want
			}
			if got := floatOrZero(f.Ratio); got > want*tolerance || got < want/tolerance {
				t.Errorf("%s, %s: got the ratio %v, want about %.3g from the two figures", file, f.Name, got, want)
			}
		}
	}
}

// resultTable returns a Markdown table without the columns that are empty in every row. A ratio below 1 is bold.
func resultTable(r results) string {
	ratio := func(n json.Number) string {
		if n != "" && floatOrZero(n) < 1 {
			return "**" + n.String() + "**"
		}
		return formatWithUnit(n, "")
	}
	type column struct {
		title string
		cell  func(result) string
	}
	columns := slices.DeleteFunc([]column{
		{"Tripod", func(f result) string { return formatWithUnit(f.Ours, f.Unit) }},
		{r.Other, func(f result) string { return formatWithUnit(f.Peer, f.Unit) }},
		{"Ratio", func(f result) string { return ratio(f.Ratio) }},
		{"Ratio, 1 host", func(f result) string { return ratio(f.OneHostRatio) }},
		{"CPU ratio", func(f result) string { return ratio(f.CPURatio) }},
	}, func(c column) bool {
		return !slices.ContainsFunc(r.Figures, func(f result) bool { return c.cell(f) != "" })
	})

	titles := []string{"Measurement"}
	for _, c := range columns {
		titles = append(titles, c.title)
	}
	table := docgen.Row(titles...) + "|---" + strings.Repeat("|---:", len(columns)) + "|\n"
	for _, f := range r.Figures {
		cells := []string{docgen.Escape(f.Name)}
		for _, c := range columns {
			cells = append(cells, cmp.Or(c.cell(f), "–"))
		}
		table += docgen.Row(cells...)
	}
	return table
}

func TestResultTable_MarksWorseRatiosAndMissingFigures(t *testing.T) {
	got := resultTable(results{Other: "etcd", Figures: []result{
		{Name: "a", Unit: "/s", Ours: "1500", Peer: "1000", Ratio: "1.5", Target: "1.5"},
		{Name: "b", Ratio: "0.9", Target: "2"},
		{Name: "c", Unit: "ms", Ours: "206", MaxOurs: "100"},
	}})
	want := `| Measurement | Tripod | etcd | Ratio |
|---|---:|---:|---:|
| a | 1,500/s | 1,000/s | 1.5 |
| b | – | – | **0.9** |
| c | 206 ms | – | – |
`
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
