package clustertime

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestClock_FollowsDateHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Clock
		if d := time.Until(c.Now()); d != 0 {
			t.Errorf("got offset %s before the first response, want 0", d)
		}
		date := time.Date(2031, 5, 1, 12, 0, 0, 0, time.UTC)
		header := http.Header{"Date": {date.Format(http.TimeFormat)}}
		tr := c.Watch(roundTripFunc(func(*http.Request) (*http.Response, error) { return &http.Response{Header: header}, nil }))
		if _, err := tr.RoundTrip(nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		header.Set("Date", "yesterday") // an invalid Date header is ignored
		if _, err := tr.RoundTrip(nil); err != nil {
			t.Fatal(err)
		}
		if got := c.Now(); !got.Equal(date.Add(time.Hour)) {
			t.Errorf("got %s", got)
		}
	})
}
