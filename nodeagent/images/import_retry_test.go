package images

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A transient failure, such as a full disk, is reported once, and the import is retried until it succeeds.
func TestImporter_RetriesAfterFullDisk(t *testing.T) {
	r := newRig(t)
	p := r.write(t, "a.tar", "good")
	old(t, p)
	synctest.Test(t, func(t *testing.T) {
		full, tries := true, 0
		var reported []string
		importArchive := r.Import
		r.Import = func(ctx context.Context, p string) ([]string, error) {
			if tries++; full {
				return nil, errors.New("ctr import: write: no space left on device")
			}
			return importArchive(ctx, p)
		}
		r.Failed = func(_ string, err error) { reported = append(reported, err.Error()) }
		r.load()
		for range 240 { // two hours of scans
			r.consider(context.Background(), p, false)
			time.Sleep(rescan)
		}
		if len(reported) != 1 || !strings.Contains(reported[0], "noded will retry: ctr import: write: no space left") || tries < 5 || tries > 15 {
			t.Errorf("got %d attempts and reports %q, want 5 to 15 attempts and one report", tries, reported)
		}
		full = false
		for range int(longestWait/rescan) + 1 {
			r.consider(context.Background(), p, false)
			time.Sleep(rescan)
		}
		if !r.Names()["a.tar"] {
			t.Error("the archive was not imported after space became available")
		}
	})
}
