package disks

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNameLocks_WaitAndTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b NameLocks
		free, err := b.Take(t.Context(), "created", "volumes", "v")
		if err != nil {
			t.Fatal(err)
		}
		if other, err := b.Take(t.Context(), "created", "snapshots", "v"); err != nil {
			t.Fatal(err)
		} else {
			other()
		}
		if _, err := b.Take(t.Context(), "opened", "volumes", "v"); CodeOf(err) != Aborted || err.Error() != "v is being created: retry later" {
			t.Fatal(err)
		}
		go func() { time.Sleep(time.Second); free() }()
		free, err = b.Take(t.Context(), "opened", "volumes", "v")
		if err != nil {
			t.Fatal(err)
		}
		free()
	})
}
