package stats

import (
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// metricSet collects metric families. It skips a Prometheus registry's checks, because the thousands of series in a
// measurement are unique by construction.
type metricSet struct {
	families []*dto.MetricFamily
	byName   map[string]*dto.MetricFamily
}

// labels are sorted by name.
type labels []*dto.LabelPair

// with returns a copy of l with more labels, given as alternating names and values.
func (l labels) with(more ...string) labels {
	out := slices.Grow(slices.Clone(l), len(more)/2)
	for i := 0; i < len(more); i += 2 {
		out = append(out, &dto.LabelPair{Name: &more[i], Value: &more[i+1]})
	}
	slices.SortFunc(out, func(a, b *dto.LabelPair) int { return strings.Compare(*a.Name, *b.Name) })
	return out
}

// add adds a series. Its name determines whether it is a counter or a gauge.
func (p *metricSet) add(name, help string, l labels, v float64) *dto.Metric {
	f := p.byName[name]
	if f == nil {
		f = &dto.MetricFamily{Name: new(name), Help: new(help), Type: dto.MetricType_GAUGE.Enum()}
		if strings.HasSuffix(name, "_total") && name != inodesTotalMetric || name == memoryFailCountMetric {
			f.Type = dto.MetricType_COUNTER.Enum()
		}
		if p.byName == nil {
			p.byName = map[string]*dto.MetricFamily{}
		}
		p.byName[name], p.families = f, append(p.families, f)
	}
	m := &dto.Metric{Label: l}
	if f.GetType() == dto.MetricType_COUNTER {
		m.Counter = &dto.Counter{Value: &v}
	} else {
		m.Gauge = &dto.Gauge{Value: &v}
	}
	f.Metric = append(f.Metric, m)
	return m
}

func (p *metricSet) sorted() []*dto.MetricFamily {
	slices.SortFunc(p.families, func(a, b *dto.MetricFamily) int { return strings.Compare(*a.Name, *b.Name) })
	return p.families
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1e3 }

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
