package alive

import (
	"errors"
	"os"
	"testing"
	"time"
)

func TestRoundTimer_ExpiresRepeatedlyUntilInterrupted(t *testing.T) {
	timer, err := newRoundTimer()
	if err != nil {
		t.Fatal(err)
	}
	defer timer.close()
	for range 3 {
		if err := timer.sleep(time.Millisecond); err != nil {
			t.Fatal(err)
		}
	}
	go timer.interrupt()
	for range 2 {
		if err := timer.sleep(time.Hour); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want an interruption", err)
		}
	}
}
