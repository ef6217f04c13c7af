package pools

import (
	"log/slog"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestReservations_CountOnlyReservedVolumesOfThatFileSystem(t *testing.T) {
	prerequisite.LoopDevices(t)
	state := t.TempDir()
	all := Open(Config{StateDir: state, Log: slog.New(slog.DiscardHandler), Spare: func(int64) int64 { return 0 },
		Pools: []Spec{{Name: "default"}, {Name: "second", Directory: t.TempDir()}, {Name: "sparse", Directory: t.TempDir(), OvercommitRatio: 2}}})
	for _, p := range all {
		if _, err := p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 4 << 20}); err != nil {
			t.Fatal(err)
		}
	}
	r := NewReservations(all, slog.New(slog.DiscardHandler))
	for dir, want := range map[string]uint64{state: 8 << 20, "/proc": 0} {
		if got := r.On(dir); got != want {
			t.Errorf("On(%s) = %d, want %d", dir, got, want)
		}
	}
}
