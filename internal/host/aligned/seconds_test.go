package aligned

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func TestShorten_EndsOnAWholeSecondAndIsNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		for range 1000 {
			time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
			pause := time.Duration(random.Int64N(int64(5*time.Second))) + 1
			got := Shorten(pause)
			if pause < time.Second && got != pause {
				t.Fatalf("got %v, want the short pause %v unchanged", got, pause)
			}
			if end := time.Now().Add(got); pause >= time.Second && (end.Nanosecond() != 0 || got > pause || got <= pause-time.Second) {
				t.Fatalf("%v: got %v, which ends at %v, want the last whole second within the pause", pause, got, end)
			}
		}
	})
}

func TestTick_KeepsTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		time.Sleep(300 * time.Millisecond)
		ticks := Tick(t.Context(), 2*time.Second)
		for want := 2 * time.Second; want < time.Minute; want += 2 * time.Second {
			<-ticks
			if got := time.Since(start); got != want {
				t.Fatalf("got a tick at %v, want %v", got, want)
			}
		}
	})
}
