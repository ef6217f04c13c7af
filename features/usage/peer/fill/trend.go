package fill

import (
	"slices"
	"time"
)

// scales are the time scales on which growth is recognized. A forecast is urgent if it ends within the horizon, which is
// short for a trend that has been observed only briefly.
var scales = [...]struct{ step, horizon time.Duration }{
	{110 * time.Second, time.Hour}, // every second measurement
	{time.Hour, 12 * time.Hour},
	{24 * time.Hour, 7 * 24 * time.Hour},
}

const (
	// trendPeriods is the number of consecutive periods over which the available space must shrink.
	trendPeriods = 5
	// maxForecast keeps the time left within the range of a time.Duration.
	maxForecast = 365 * 24 * time.Hour
)

// period has the most space that was available during one step, so files that come and go make no trend.
type period struct {
	Start     int64 `json:"t"` // Unix time
	Available int64 `json:"a"`
}

// trend has, for each scale, the latest periods in which the available space shrank without interruption.
type trend [len(scales)][]period

// add returns the trend after a measurement. It does not modify t.
func (t trend) add(now time.Time, available int64) trend {
	for i, scale := range scales {
		periods := slices.Clone(t[i])
		switch last := len(periods) - 1; {
		case last < 0 || now.Unix() < periods[last].Start: // The clock was set back.
			periods = []period{{now.Unix(), available}}
		case now.Sub(time.Unix(periods[last].Start, 0)) >= scale.step:
			periods = append(periods, period{now.Unix(), available})
		default:
			periods[last].Available = max(periods[last].Available, available)
		}
		if last := len(periods) - 1; last > 0 && periods[last].Available >= periods[last-1].Available {
			periods = periods[last:]
		}
		t[i] = periods[max(len(periods)-trendPeriods, 0):]
	}
	return t
}

// forecast returns the time left on the scale whose forecast is most urgent, and the ratio of that time to the scale's
// horizon. It returns false if no scale shows steady growth.
func (t trend) forecast(available int64) (left time.Duration, horizons float64, found bool) {
	for i, periods := range t {
		if len(periods) < trendPeriods {
			continue
		}
		var rates []float64
		for j, p := range periods[1:] {
			rates = append(rates, float64(periods[j].Available-p.Available)/float64(p.Start-periods[j].Start))
		}
		slices.Sort(rates)
		seconds := float64(available) / rates[1] // The lower median ignores a burst that spans two periods.
		if ratio := seconds / scales[i].horizon.Seconds(); seconds < maxForecast.Seconds() && (!found || ratio < horizons) {
			left, horizons, found = time.Duration(seconds*float64(time.Second)), ratio, true
		}
	}
	return left, horizons, found
}
