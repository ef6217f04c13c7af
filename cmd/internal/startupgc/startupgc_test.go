package startupgc

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func gcPercent() uint64 {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

var initialPercent uint64

func TestMain(m *testing.M) {
	initialPercent = gcPercent()
	m.Run()
}

func TestPercent_IsRaisedUntilTheFirstCollection(t *testing.T) {
	if os.Getenv("GOGC") != "" {
		t.Skip("GOGC turns the package off")
	}
	if initialPercent != startupPercent {
		t.Errorf("got %d percent at the start, want %d", initialPercent, startupPercent)
	}
	runtime.GC()
	for deadline := time.Now().Add(time.Minute); gcPercent() != 100; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("got %d percent after a collection, want 100", gcPercent())
		}
	}

	defer debug.SetGCPercent(debug.SetGCPercent(250))
	End()
	if got := gcPercent(); got != 250 {
		t.Errorf("got %d percent after End, want the program's own 250", got)
	}
}
