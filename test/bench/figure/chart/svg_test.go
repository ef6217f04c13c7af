package main

import (
	"encoding/json"
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

func TestDrawChart_ShowsTheResultFileOfABenchmark(t *testing.T) {
	dir := t.TempDir()
	if err := figure.Publish(dir, "sample", []figure.Figure{
		figure.More("puts <1 KiB & more", "/s", 4000, 1000),
		figure.Less("latency", "ms", 1, 2),
		figure.Less("memory", "MiB", 200, 100),
		figure.Alone("not compared", "s", 3),
	}); err != nil {
		t.Fatal(err)
	}
	r, err := readResults(filepath.Join(dir, "sample.json"))
	if err != nil {
		t.Fatal(err)
	}
	svg, err := drawChart(r)
	if err != nil {
		t.Fatal(err)
	}
	var chart struct {
		Texts []string `xml:"text"`
		Rects []struct {
			Class string      `xml:"class,attr"`
			X     json.Number `xml:"x,attr"`
			Width json.Number `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(svg), &chart); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"sample", "puts <1 KiB & more", "4×", "4,000 vs. 1,000/s", "0.5×", "200 vs. 100 MiB"} {
		if !slices.Contains(chart.Texts, want) {
			t.Errorf("got the labels %q, want %q among them", chart.Texts, want)
		}
	}
	bars := chart.Rects[1:] // after the background
	if len(bars) != 3 {
		t.Fatalf("got %d bars, want 3: one for each figure with a ratio", len(bars))
	}
	four, two, half := bars[0], bars[1], bars[2]
	if got, want := floatOrZero(four.Width), 2*floatOrZero(two.Width); math.Abs(got-want) > 0.2 {
		t.Errorf("got a width of %v for the ratio 4, want %v: twice that of the ratio 2", got, want)
	}
	if got, want := floatOrZero(half.X)+floatOrZero(half.Width), floatOrZero(two.X); math.Abs(got-want) > 0.2 || half.Class != "worse" {
		t.Errorf("got a bar of class %s that ends at %v for the ratio 0.5, want the class worse and the end %v", half.Class, got, want)
	}
}

func TestRun_RefusesFilesThatItCannotDraw(t *testing.T) {
	for text, want := range map[string]string{
		`[{"name": "a", "ours": 1, "peer": null, "ratio": null}]`: "no figure has a ratio",
		`{"figures": [{"name": "a", "ration": 2}]}`:               `unknown field "ration"`,
		`[{"name": "a", "ratio": "fast"}]`:                        "fast",
	} {
		file := filepath.Join(t.TempDir(), "a.json")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := run(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want one with %q", text, err, want)
		}
	}
}
