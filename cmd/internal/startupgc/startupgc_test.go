package startupgc

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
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
		t.Skip("GOGC disables this package; `make test` runs this test without GOGC")
	}
	if initialPercent != startupPercent {
		t.Errorf("got %d percent at the start, want %d", initialPercent, startupPercent)
	}
	runtime.GC()
	poll.Until(t, time.Minute, "the GC percent is 100 after a collection", func() bool { return gcPercent() == 100 })

	defer debug.SetGCPercent(debug.SetGCPercent(250))
	End()
	if got := gcPercent(); got != 250 {
		t.Errorf("got %d percent after End, want the program's own 250", got)
	}
}
