package access

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// This file runs a backup or restore job on a node and follows its events.

// The leader stores what a node reports, so its size is limited.
const (
	maxEventBytes = 4 << 20
	maxTextBytes  = 2 << 10
)

var errSilent = fmt.Errorf("the node has not answered for %s: check its network and `systemctl status noded`", sitebackup.EventTimeout)

// runNodeJob returns when the job has ended. Cancelling ctx cancels the job. progress may be nil.
//
// A backup has one result for each volume, which is Saved or Failed. If the node found the destination full or the
// repository damaged, errors.Is matches the error with sitebackup.ErrFull or restic.ErrDamaged. It also keeps
// sitebackup.ErrDisturbed and sitebackup.TooSmallError.
func runNodeJob(ctx context.Context, node hostapi.Target, job sitebackup.Job, progress func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(sitebackup.EventTimeout, func() { cancel(errSilent) })
	defer silence.Stop()

	response, err := hostapi.Open(ctx, node, sitebackup.JobRoute, job)
	if errors.Is(err, hostapi.ErrUnsupported) {
		return nil, fmt.Errorf("%w: the node must run noded", err)
	}
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	defer response.Body.Close()

	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, maxEventBytes)
	for lines.Scan() {
		silence.Stop() // Time spent in progress does not count against the node.
		var event sitebackup.JobEvent
		if err = json.Unmarshal(lines.Bytes(), &event); err != nil {
			break
		}
		if progress != nil {
			event.Progress.Step = health.Truncate(event.Progress.Step, maxTextBytes)
			progress(event.Progress)
		}
		if event.Done {
			return jobResults(job, event)
		}
		silence.Reset(sitebackup.EventTimeout)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return nil, fmt.Errorf("the node did not finish the job: %w: see `journalctl -u noded` on the node", cmp.Or(lines.Err(), err, io.ErrUnexpectedEOF))
}

func jobResults(job sitebackup.Job, last sitebackup.JobEvent) ([]sitebackup.VolumeResult, error) {
	if last.Error != "" && last.TooSmall != nil {
		return nil, &sitebackup.TooSmallError{Err: errors.New(health.Truncate(last.Error, maxTextBytes)), AtMost: *last.TooSmall}
	}
	if last.Error != "" && last.TestFailed {
		return nil, sitebackup.TestFailure(health.Truncate(last.Error, maxTextBytes))
	}
	if last.Error != "" {
		return nil, &jobError{message: health.Truncate(last.Error, maxTextBytes), full: last.Full, damaged: last.Damaged, disturbed: last.Disturbed}
	}
	if job.Backup == nil {
		return nil, nil
	}
	if len(last.Results) != len(job.Backup.Volumes) {
		return nil, fmt.Errorf("the node reported %d results for %d volumes", len(last.Results), len(job.Backup.Volumes))
	}
	for i, result := range last.Results {
		if result.Outcome != sitebackup.Saved && result.Outcome != sitebackup.Failed {
			return nil, fmt.Errorf("the node reported the unexpected outcome %.40q", result.Outcome)
		}
		last.Results[i].Reason = health.Truncate(result.Reason, maxTextBytes)
	}
	return last.Results, nil
}

// jobError is an error that a node reported.
type jobError struct {
	message                  string
	full, damaged, disturbed bool
}

func (e *jobError) Error() string { return e.message }

func (e *jobError) Is(target error) bool {
	return e.full && target == sitebackup.ErrFull || e.damaged && target == restic.ErrDamaged ||
		e.disturbed && target == sitebackup.ErrDisturbed
}
