//go:build system

package services

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// With nftablesTargetSize Services, the other modes should need at most three times as much as nftables mode.
const nftablesTargetSize, nftablesTarget = 10000, 0.333

// quantities lists the rows of the tables in order.
var quantities = []struct {
	name, unit        string
	target            float64 // for the ratio to kube-proxy
	compareToNFTables bool
}{
	{fullSync, "ms", 0, true},
	{oneChange, "ms", 10, false},
	{churnMedian, "ms", 10, false},
	{churnSlowest, "ms", 0, false},
	{manyChanges, "ms", 0, false},
	{restart, "ms", 0, true},
	{handshake, "µs", 0, false},
	{idleMemory, "MiB", 1, true},
	{peakMemory, "MiB", 1, true},
}

// comparison holds the measurements of one mode at one size, all on the same kernel.
type comparison struct {
	mode              string
	services          int
	tripod, kubeProxy measurements
	kubeProxyLegacy   measurements // with iptables-legacy, only in iptables mode
	nftables          measurements // of Tripod's nftables mode
}

// table has the format of the files in docs/benchmarks. See test/bench/figure/chart/results.go.
type table struct {
	file    string
	Title   string `json:"title"`
	Other   string `json:"other"`
	Source  string `json:"source"`
	Figures []row  `json:"figures"`
}

type row struct {
	figure.Figure
	CPURatio float64 `json:"cpuRatio,omitempty"`
	Target   float64 `json:"target,omitempty"`
	verdict  string
}

// threeDigits rounds to three significant digits.
func threeDigits(x float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 3, 64), 64)
	return rounded
}

// newRow compares two measurements. other is the zero value if it was not measured.
func newRow(name, unit string, ours, other measurement, target float64) row {
	r := row{Figure: figure.Alone(name, unit, threeDigits(ours.Value)), Target: target}
	ratio := other.Value / ours.Value
	if ours.TimedOut {
		r.Name += " (Tripod timed out)"
	} else if other.Value > 0 {
		r.Peer, r.Ratio = new(threeDigits(other.Value)), new(threeDigits(ratio))
		if other.TimedOut {
			r.Name += " (lower bound)"
		}
		if ours.CPU > 0 {
			r.CPURatio = threeDigits(other.CPU / ours.CPU)
		}
	}
	switch {
	case target == 0:
	case ours.TimedOut:
		r.verdict = "MISSED"
	case ratio >= target:
		r.verdict = "met"
	case other.Value == 0 || other.TimedOut:
		r.verdict = "not measured"
	default:
		r.verdict = "MISSED"
	}
	return r
}

// report holds the comparisons that a run has completed.
type report []comparison

func (r report) tables() (all []table) {
	for _, mode := range modes.All {
		title, where := "Service rules in "+mode+" mode", fmt.Sprintf("on a machine with %d CPUs", runtime.NumCPU())
		if mode == modes.IPVS {
			title, where = "Service rules in IPVS mode, emulated", "in a QEMU guest with one CPU and a clock that counts instructions"
		}
		source := "Written by one run of `make bench NAME=dataplane PART=services` " + where + "."
		kubeProxy := table{file: "services-" + mode, Title: title, Other: "kube-proxy", Source: source}
		legacy := table{file: "services-" + mode + "-legacy", Title: title, Other: "kube-proxy with iptables-legacy", Source: source}
		nftables := table{file: "services-" + mode + "-vs-nftables", Title: title, Other: "Tripod in nftables mode", Source: source}
		for _, q := range quantities {
			if q.name == fullSync && mode == modes.NFTables {
				q.target = 3
			}
			for _, c := range r {
				ours, measured := c.tripod[q.name]
				if c.mode != mode || !measured {
					continue
				}
				name := fmt.Sprintf("%s, %s Services", q.name, withThousandsSeparator(c.services))
				kubeProxy.Figures = append(kubeProxy.Figures, newRow(name, q.unit, ours, c.kubeProxy[q.name], q.target))
				if c.kubeProxyLegacy != nil {
					legacy.Figures = append(legacy.Figures, newRow(name, q.unit, ours, c.kubeProxyLegacy[q.name], q.target))
				}
				if mode != modes.NFTables && q.compareToNFTables && c.nftables != nil {
					var target float64
					if c.services == nftablesTargetSize {
						target = nftablesTarget
					}
					nftables.Figures = append(nftables.Figures, newRow(name, q.unit, ours, c.nftables[q.name], target))
				}
			}
		}
		for _, t := range []table{kubeProxy, legacy, nftables} {
			if len(t.Figures) > 0 {
				all = append(all, t)
			}
		}
	}
	return all
}

func withThousandsSeparator(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", withThousandsSeparator(n/1000), n%1000)
}

// write saves each table in a file of its own, and all figures in services.json.
func (r report) write(dir string) error {
	files, figures := map[string]any{}, []figure.Figure{figure.Load()}
	for _, t := range r.tables() {
		files[t.file] = t
		for _, f := range t.Figures {
			f.Name = fmt.Sprintf("%s beside %s: %s", t.Title, t.Other, f.Name)
			figures = append(figures, f.Figure)
		}
	}
	files["services"] = figures
	for name, content := range files {
		encoded, err := json.MarshalIndent(content, "", "  ")
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name+".json"), append(encoded, '\n'), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (r report) String() string {
	number := func(x *float64) string {
		if x == nil || *x == 0 {
			return "-"
		}
		return strconv.FormatFloat(*x, 'f', -1, 64)
	}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, t := range r.tables() {
		_, _ = fmt.Fprintf(w, "\n%s\tunit\tTripod\t%s\tratio\tCPU ratio\ttarget\n", t.Title, t.Other)
		for _, f := range t.Figures {
			_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s %s\n", f.Name, f.Unit, number(&f.Ours), number(f.Peer), number(f.Ratio), number(&f.CPURatio), number(&f.Target), f.verdict)
		}
	}
	_ = w.Flush() // A strings.Builder cannot fail.
	return text.String()
}

func TestNewRow_VerdictNeedsEvidence(t *testing.T) {
	for _, c := range []struct {
		ours, other measurement
		want        string
	}{
		{measurement{Value: 1}, measurement{Value: 10}, "met"},
		{measurement{Value: 1}, measurement{Value: 9.999}, "MISSED"},
		{measurement{Value: 1}, measurement{}, "not measured"},
		{measurement{Value: 1}, measurement{Value: 10, TimedOut: true}, "met"},
		{measurement{Value: 1}, measurement{Value: 5, TimedOut: true}, "not measured"},
		{measurement{Value: 1, TimedOut: true}, measurement{Value: 20}, "MISSED"},
	} {
		if got := newRow(oneChange, "ms", c.ours, c.other, 10).verdict; got != c.want {
			t.Errorf("%+v against %+v: got %q, want %q", c.ours, c.other, got, c.want)
		}
	}
}
