package raftfsm

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"
)

// reopenedLog lets fill write a log, and opens it again as a starting peer does.
func reopenedLog(t testing.TB, segment int, fill func(*walLog) error) *startupLog {
	t.Helper()
	dir := t.TempDir()
	open := func() *walLog {
		w, err := openWAL(dir, newOSFiles(), segment, newHLog(quiet(t), "raft-wal"), quiet(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = w.close() })
		return w
	}
	w := open()
	if err := errors.Join(fill(w), w.rot.settle(), w.close()); err != nil {
		t.Fatal(err)
	}
	w = open()
	return &startupLog{logStore: newLogStore(w, nil, nil), commands: w.commands, last: w.last}
}

func TestStartupLog_MatchesTheLog(t *testing.T) {
	t.Parallel()
	types := []raft.LogType{raft.LogCommand, raft.LogCommand, raft.LogCommand, raft.LogConfiguration, raft.LogNoop}
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 0))
		log := reopenedLog(t, 8<<10, func(w *walLog) (err error) {
			for term := range uint64(12) {
				var batch []*raft.Log
				for i := range 10 + random.Uint64N(20) {
					batch = append(batch, &raft.Log{Index: w.last + i + 1, Term: 120 + term, Type: types[random.IntN(len(types))], Data: make([]byte, 1+random.IntN(300))})
				}
				err = errors.Join(err, w.StoreLogs(batch))
				if random.IntN(3) == 0 {
					err = errors.Join(err, w.DeleteRange(w.last-random.Uint64N(8), w.last))
				}
			}
			return err
		})
		compare := func() (skipped int) {
			for i := uint64(1); i <= log.last; i++ {
				var got, want raft.Log
				if err := errors.Join(log.GetLog(i, &got), log.logStore.GetLog(i, &want)); err != nil {
					t.Fatal(err)
				}
				if reflect.DeepEqual(got, want) {
					continue
				}
				skipped++
				if got.Type != raft.LogCommand || want.Type != raft.LogCommand || i == log.last {
					t.Fatalf("seed %d: got %+v, want %+v", seed, got, want)
				}
			}
			return skipped
		}
		if compare() == 0 {
			t.Errorf("seed %d: the scan read every command", seed)
		}
		log.endScan()
		if got := compare(); got != 0 {
			t.Errorf("seed %d: got %d incomplete entries after the scan, want none", seed, got)
		}
	}
}

func TestSnapshotDue_AtAQuarterOfTheState(t *testing.T) {
	c := Config{SnapshotEntries: 20_000, SnapshotBytes: 64 << 20}
	for bytes, want := range map[int64]bool{159 << 20: false, 160 << 20: true} {
		if got := c.snapshotDue(700, bytes, 640<<20); got != want {
			t.Errorf("%d MiB of log after a snapshot of 640 MiB: got %v, want %v", bytes>>20, got, want)
		}
	}
}

// BenchmarkStartupLog reads 50,000 small entries, as the scan for configurations and as the replay do.
func BenchmarkStartupLog(b *testing.B) {
	log := reopenedLog(b, segmentBytes, func(w *walLog) (err error) {
		for range 50 {
			var batch []*raft.Log
			for i := range uint64(1000) {
				batch = append(batch, &raft.Log{Index: w.last + i + 1, Term: 1, Data: make([]byte, 600)})
			}
			err = errors.Join(err, w.StoreLogs(batch))
		}
		return err
	})
	for _, name := range []string{"scan", "replay"} {
		b.Run(name, func(b *testing.B) {
			before := processorTime()
			for b.Loop() {
				for i := range log.last {
					if err := log.GetLog(i+1, &raft.Log{}); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.ReportMetric(float64((processorTime()-before).Milliseconds())/float64(b.N), "cpu-ms/op")
		})
		log.endScan()
	}
}
