package fill

import (
	"encoding/json"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const capacity = 100 << 30

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// measure adds one measurement a minute, and returns each level. percent gets the number of the minute.
func measure(minutes int, percent func(minute int) float64) []Level {
	levels := make([]Level, minutes)
	var l Level
	for i := range levels {
		used := int64(min(percent(i), 100) / 100 * capacity)
		l = l.Next(start.Add(time.Duration(i)*time.Minute), usage.Space{Used: used, Available: capacity - used})
		levels[i] = l
	}
	return levels
}

func changes(levels []Level) (minutes []int) {
	for i, l := range levels {
		if l.Low != (i > 0 && levels[i-1].Low) {
			minutes = append(minutes, i)
		}
	}
	return minutes
}

func TestLevel_Scenarios(t *testing.T) {
	const day = 24 * 60
	for name, c := range map[string]struct {
		minutes int
		percent func(int) float64
		// changes has the earliest and the latest minute of each change of Low.
		changes [][2]int
	}{
		"static":                 {10 * day, func(int) float64 { return 60 }, nil},
		"initial import":         {day, func(m int) float64 { return min(float64(m), 45) }, nil},
		"log rotated each day":   {10 * day, func(m int) float64 { return 60 + 10*float64(m%day)/day }, nil},
		"files that come and go": {day, func(m int) float64 { return 60 + 5*float64(m%5) }, nil},
		"two percent a day":      {15 * day, func(m int) float64 { return 60 + 2*float64(m)/day }, [][2]int{{12 * day, 14 * day}}},
		"four percent an hour":   {9 * 60, func(m int) float64 { return 50 + float64(m)/15 }, [][2]int{{240, 300}}},
		"growth that stops":      {120, func(m int) float64 { return 50 + min(float64(m), 20) }, [][2]int{{8, 10}, {30, 36}}},
		"growth that is undone":  {120, func(m int) float64 { return 50 + float64(m*min(1, max(0, 20-m))) }, [][2]int{{8, 10}, {20, 20}}},
		"around the threshold":   {day, func(m int) float64 { return 88 + 3*float64(m%2) }, [][2]int{{1, 1}}},
	} {
		got := changes(measure(c.minutes, c.percent))
		matches := len(got) == len(c.changes)
		for i := 0; matches && i < len(got); i++ {
			matches = got[i] >= c.changes[i][0] && got[i] <= c.changes[i][1]
		}
		if !matches {
			t.Errorf("%s: got changes at the minutes %v, want %v", name, got, c.changes)
		}
	}
}

func TestLevel_TimeLeft(t *testing.T) {
	for left, want := range map[time.Duration]string{
		time.Minute: "less than 2 minutes", 90 * time.Minute: "about 90 minutes", 30 * time.Hour: "about 30 hours", 100 * time.Hour: "about 4 days",
	} {
		if got := (Level{Time: start, FullAt: start.Add(left)}).TimeLeft(); got != want {
			t.Errorf("%v: got %q, want %q", left, got, want)
		}
	}
}

func TestProperty_ShortBurstIsNoTrend(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		began, length := rapid.IntRange(0, 400).Draw(t, "began"), rapid.IntRange(1, 3).Draw(t, "length")
		size, trickle := rapid.Float64Range(1, 28).Draw(t, "size"), rapid.Float64Range(0, 0.001).Draw(t, "trickle")
		levels := measure(720, func(m int) float64 {
			return 60 + trickle*float64(m) + size*float64(min(max(m-began, 0), length))/float64(length)
		})
		if got := changes(levels); got != nil {
			t.Fatalf("got changes at the minutes %v, want none", got)
		}
	})
}

func TestProperty_SteadyGrowthIsForecast(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		fullAfter := rapid.IntRange(20, 3000).Draw(t, "minutes")
		levels := measure(fullAfter, func(m int) float64 { return 100 * float64(m) / float64(fullAfter) })
		want := start.Add(time.Duration(fullAfter) * time.Minute)
		for _, l := range levels[10:] {
			if l.FullAt.Sub(want).Abs() > time.Minute {
				t.Fatalf("at %v: got the forecast %v, want %v", l.Time, l.FullAt, want)
			}
		}
		if got := changes(levels); len(got) != 1 || got[0] > fullAfter*9/10+1 {
			t.Fatalf("got changes at the minutes %v, want one before the volume is nearly full", got)
		}
	})
}

func TestProperty_ThresholdsHoldAfterAnyHistory(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		var l Level
		now, size := start, rapid.Int64Range(1000, 1<<54).Draw(t, "size")
		for range rapid.IntRange(1, 40).Draw(t, "measurements") {
			now = now.Add(time.Duration(rapid.IntRange(-600, 100000).Draw(t, "seconds")) * time.Second)
			used, wasNearlyFull := rapid.Int64Range(0, size).Draw(t, "used"), l.Percent() >= nearlyFullPercent
			least := l.LeastAvailable
			encoded, err := json.Marshal(l.Next(now, usage.Space{Used: used, Available: size - used}))
			if err != nil {
				t.Fatal(err)
			}
			l = Level{}
			if err := json.Unmarshal(encoded, &l); err != nil {
				t.Fatal(err)
			}
			switch {
			case used == size && !l.Full, l.Full && !l.Low, l.Percent() >= nearlyFullPercent && !l.Low:
				t.Fatalf("got %+v, want a warning", l)
			case wasNearlyFull && l.Percent() < minForecastPercent && l.Low:
				t.Fatalf("got %+v after only %d were available, want no warning", l, least)
			case !l.FullAt.IsZero() && l.FullAt.Before(now):
				t.Fatalf("got the forecast %v, which is before %v", l.FullAt, now)
			}
		}
	})
}
