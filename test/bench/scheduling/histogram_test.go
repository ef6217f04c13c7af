package scheduling

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
)

// histogram is one of Prometheus, without labels.
type histogram struct {
	bounds     []float64 // upper, rising; the last is infinite
	cumulative []float64 // how many values are not above the bound of the same index
	sum        float64
}

// readHistogram finds a histogram in a page of metrics.
func readHistogram(page []byte, name string) (histogram, error) {
	var h histogram
	for line := range strings.Lines(string(page)) {
		rest, is := strings.CutPrefix(strings.TrimSpace(line), name)
		if !is {
			continue
		}
		f := strings.Fields(rest)
		if len(f) != 2 {
			continue
		}
		value, err := strconv.ParseFloat(f[1], 64)
		if err != nil {
			return h, fmt.Errorf("metric %s: %w", name, err)
		}
		if f[0] == "_sum" {
			h.sum = value
		}
		if le, is := strings.CutPrefix(f[0], `_bucket{le="`); is {
			bound, err := strconv.ParseFloat(strings.TrimSuffix(le, `"}`), 64)
			if err != nil {
				return h, fmt.Errorf("metric %s: %w", name, err)
			}
			h.bounds, h.cumulative = append(h.bounds, bound), append(h.cumulative, value)
		}
	}
	if len(h.bounds) == 0 || h.count() == 0 {
		return h, fmt.Errorf("no metric %s has a value", name)
	}
	return h, nil
}

func (h histogram) count() float64 { return h.cumulative[len(h.cumulative)-1] }

func (h histogram) mean() float64 { return h.sum / h.count() }

// quantile interpolates within the bucket that holds it, and is the last finite bound for what is above.
func (h histogram) quantile(q float64) float64 {
	var below, lower float64
	for i, n := range h.cumulative {
		if n >= q*h.count() {
			if math.IsInf(h.bounds[i], 1) {
				return lower
			}
			return lower + (h.bounds[i]-lower)*(q*h.count()-below)/(n-below)
		}
		below, lower = n, h.bounds[i]
	}
	return lower
}

func TestHistogram(t *testing.T) {
	h, err := readHistogram([]byte(`# TYPE x histogram
x_bucket{le="0.001"} 50
x_bucket{le="0.002"} 90
x_bucket{le="0.004"} 99
x_bucket{le="+Inf"} 100
x_sum 0.2
x_count 100
x_other_sum 7
`), "x")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ got, want float64 }{
		{h.mean(), 0.002}, {h.quantile(0.25), 0.0005}, {h.quantile(0.7), 0.0015}, {h.quantile(0.99), 0.004}, {h.quantile(1), 0.004},
	} {
		if math.Abs(c.got-c.want) > 1e-9 {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
	if _, err := readHistogram(nil, "x"); err == nil {
		t.Error("a histogram was found in nothing")
	}
}
