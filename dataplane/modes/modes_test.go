package modes

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/ipvs"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestOpen(t *testing.T) {
	b, err := Open(Options{Mode: IPTables})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if b.Name() != IPTables {
		t.Errorf("mode %s opened %s", IPTables, b.Name())
	}
	if _, err := Open(Options{Mode: "userspace"}); err == nil || !strings.Contains(err.Error(), IPTables) {
		t.Errorf("an unknown mode gave %v", err)
	}
	foretold := Usable(IPVS)
	v, err := Open(Options{Mode: IPVS})
	if foretold != nil && err == nil {
		t.Errorf("mode %s opens, though: %v", IPVS, foretold)
	}
	switch {
	case err == nil:
		if v.Name() != IPVS {
			t.Errorf("mode %s opened %s", IPVS, v.Name())
		}
		v.Close()
	case ipvs.Present() || !errors.Is(err, dataplane.ErrUnsupported):
		t.Errorf("mode %s gave %v", IPVS, err)
	}
}

func TestOthersAreTheModesThatCouldHaveLeftSomething(t *testing.T) {
	got, err := Others(Options{Mode: IPVS})
	if err != nil || len(got) != 2 || got[0].Name() != NFTables || got[1].Name() != IPTables {
		t.Fatalf("beside %s: %v, %v", IPVS, got, err)
	}
	got[0].Close()
	got[1].Close()
	want := 1
	if ipvs.Present() {
		want = 2
	}
	got, err = Others(Options{Mode: IPTables})
	if err != nil || len(got) != want {
		t.Errorf("beside %s: %d backends, %v; want %d", IPTables, len(got), err, want)
	}
	for _, b := range got {
		b.Close()
	}
}

// Who cleans up (a reset, another mode) may have other options than who wrote.
func TestTheLoopbackIsClosedWhenItsGuardGoes(t *testing.T) {
	for _, mode := range []string{NFTables, IPTables} {
		after := func(localhost bool, do func(dataplane.Backend) error) string {
			b, err := Open(Options{Mode: mode, LocalhostNodePorts: localhost})
			if err != nil {
				t.Fatal(err)
			}
			done := errors.Join(do(b), b.Close())
			open, err := os.ReadFile("/proc/sys/net/ipv4/conf/all/route_localnet")
			if err = errors.Join(done, err); err != nil {
				t.Fatal(err)
			}
			return strings.TrimSpace(string(open))
		}
		with := after(true, func(b dataplane.Backend) error { return b.Sync(t.Context(), nil) })
		without := after(false, func(b dataplane.Backend) error { return b.Cleanup(t.Context()) })
		if with != "1" || without != "0" {
			t.Errorf("%s: route_localnet is %s with the rules and %s without", mode, with, without)
		}
	}
}
