package stats

import (
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// page gathers series. A measurement has each of its thousands once, so it needs none of a registry's checks.
type page struct {
	families []*dto.MetricFamily
	byName   map[string]*dto.MetricFamily
}

// labels are sorted by name.
type labels []*dto.LabelPair

// with returns l and more, which is names and values in turn.
func (l labels) with(more ...string) labels {
	out := slices.Grow(slices.Clone(l), len(more)/2)
	for i := 0; i < len(more); i += 2 {
		out = append(out, &dto.LabelPair{Name: &more[i], Value: &more[i+1]})
	}
	slices.SortFunc(out, func(a, b *dto.LabelPair) int { return strings.Compare(*a.Name, *b.Name) })
	return out
}

// add adds a series: a counter if its name says so, else a gauge.
func (p *page) add(name, help string, l labels, v float64) *dto.Metric {
	f := p.byName[name]
	if f == nil {
		f = &dto.MetricFamily{Name: new(name), Help: new(help), Type: dto.MetricType_GAUGE.Enum()}
		if strings.HasSuffix(name, "_total") && name != inodesTotal || name == failCount {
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

func (p *page) sorted() []*dto.MetricFamily {
	slices.SortFunc(p.families, func(a, b *dto.MetricFamily) int { return strings.Compare(*a.Name, *b.Name) })
	return p.families
}

func epoch(t time.Time) float64 { return float64(t.UnixMilli()) / 1e3 }

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
