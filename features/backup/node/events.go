package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// streamEvents answers a request with the progress and the result of work, and returns the error of work.
func streamEvents(ctx context.Context, w http.ResponseWriter, work func(context.Context, *progressTracker) ([]sitebackup.VolumeResult, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	w.Header().Set("Content-Type", "application/x-ndjson")
	response := http.NewResponseController(w)
	var progress progressTracker
	send := func(event sitebackup.JobEvent) {
		event.Progress = progress.current()
		if errors.Join(response.SetWriteDeadline(time.Now().Add(sitebackup.EventTimeout)), json.NewEncoder(w).Encode(event), response.Flush()) != nil {
			cancel()
		}
	}
	var sender sync.WaitGroup
	sender.Go(func() {
		for delay.Sleep(ctx, sitebackup.EventInterval) {
			send(sitebackup.JobEvent{})
		}
	})
	stopSender := func() {
		cancel()
		sender.Wait()
	}
	defer stopSender()

	results, err := work(ctx, &progress)
	stopSender()
	last := sitebackup.JobEvent{Done: true, Results: results, Full: errors.Is(err, sitebackup.ErrFull), Damaged: errors.Is(err, restic.ErrDamaged)}
	if err != nil {
		last.Error, last.Disturbed = err.Error(), errors.Is(err, sitebackup.ErrDisturbed)
	}
	_, last.TestFailed = errors.AsType[sitebackup.TestFailure](err)
	if tooSmall, ok := errors.AsType[*sitebackup.TooSmallError](err); ok {
		last.TooSmall = &tooSmall.AtMost
	}
	send(last)
	return err
}
