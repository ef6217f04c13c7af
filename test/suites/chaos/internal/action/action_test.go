package action

import (
	"context"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// fakeRunner returns a Runner for three peers and a worker, on which sh answers every script.
func fakeRunner(sh func(host int, script string) (string, error)) *Runner {
	return NewRunner(&driver.Driver{
		Topology: schedule.Topology{Peers: 3, Workers: 1},
		Sh:       func(_ context.Context, host int, script string) (string, error) { return sh(host, script) },
	}, history.NewRecorder())
}

// expectError asserts that err contains want, or is nil if want is empty.
func expectError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got error %v, want %q", name, err, want)
	}
}
