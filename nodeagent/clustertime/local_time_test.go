package clustertime

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// peerWithOffset answers with the Date of a clock that is ahead by this duration.
type peerWithOffset time.Duration

func (p peerWithOffset) RoundTrip(*http.Request) (*http.Response, error) {
	date := time.Now().Add(time.Duration(p)).UTC().Format(http.TimeFormat)
	return &http.Response{Header: http.Header{"Date": {date}}, Body: http.NoBody}, nil
}

func TestClock_UsesTheLocalTimeOnlyIfThePeersAgree(t *testing.T) {
	const fraction = 900 * time.Millisecond // The Date header drops it.
	for offset, want := range map[time.Duration]time.Duration{0: 0, 3 * time.Second: 3*time.Second - fraction, -3 * time.Second: -3*time.Second - fraction} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(fraction)
			var c Clock
			resp, err := c.Watch(peerWithOffset(offset)).RoundTrip(&http.Request{})
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if got := time.Until(c.Now()); got != want {
				t.Errorf("peers ahead by %v: got a clock that is ahead by %v, want %v", offset, got, want)
			}
		})
	}
}
