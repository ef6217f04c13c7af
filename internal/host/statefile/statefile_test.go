package statefile

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestRead_ReturnsWhatWasWritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.json")
	if got, err := Read[[]string](path); got != nil || err != nil {
		t.Errorf("got %v, %v without a file, want the zero value", got, err)
	}
	want := []string{"a", "b"}
	if err := Write(path, want); err != nil {
		t.Fatal(err)
	}
	if got, err := Read[[]string](path); !slices.Equal(got, want) || err != nil {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	if err := os.Truncate(path, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := Read[[]string](path); err == nil {
		t.Error("got no error for a damaged file")
	}
}

func TestProperty_TheLastStateIsSavedOnceTheDiskHasRoom(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		steps := rapid.SliceOf(rapid.SampledFrom([]string{"save", "fill", "free", "wait"})).Draw(t, "steps")
		closesAtOnce := rapid.Bool().Draw(t, "closes at once")
		rapid.SyncTest(t, func(t *rapid.T) {
			var isFull atomic.Bool
			var onDisk atomic.Int64
			writer := NewWriter[int64]("state.json", func(error) {})
			defer writer.Close()
			writer.Write = func(_ string, state int64) error {
				if isFull.Load() {
					return syscall.ENOSPC
				}
				onDisk.Store(state)
				return nil
			}
			var last int64
			for _, step := range steps {
				switch step {
				case "save":
					last++
					writer.Save(last)
				case "wait":
					time.Sleep(retryInterval / 2)
				default:
					isFull.Store(step == "fill")
				}
				synctest.Wait()
			}
			isFull.Store(false)
			if closesAtOnce {
				writer.Close()
			} else {
				time.Sleep(retryInterval)
				synctest.Wait()
			}
			if got := onDisk.Load(); got != last {
				t.Fatalf("got the state %d on disk, want %d", got, last)
			}
		})
	})
}

func TestWriter_ReportsOnceAndClosesWhileTheDiskStaysFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reports := 0
		writer := NewWriter[int]("state.json", func(error) { reports++ })
		writer.Write = func(string, int) error { return syscall.ENOSPC }
		writer.Save(1)
		time.Sleep(10 * retryInterval)
		writer.Close()
		if reports != 1 {
			t.Errorf("got %d reports, want 1", reports)
		}
	})
}
