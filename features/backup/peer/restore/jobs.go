package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

const (
	maxJobs, maxJobsPerNode = 8, 2
	// The delay doubles after each failure, so a restore fails after about ten minutes of errors.
	firstRetryDelay, maxRetryDelay = 5 * time.Second, 2 * time.Minute
	maxAttempts                    = 10
	progressInterval               = 5 * time.Second
)

// jobTarget identifies a restore and the volume that it fills.
type jobTarget struct {
	token string
	restoreclaim.Volume
}

// job is one attempt to fill a volume.
type job struct {
	jobTarget
	attempt int // counted from 1
	cancel  context.CancelFunc
	// ended is closed once the remaining fields are set.
	ended    chan struct{}
	complete bool
	retryAt  time.Time
}

func (j *job) isRunning() bool {
	select {
	case <-j.ended:
		return false
	default:
		return true
	}
}

// Find implements restoreclaim.Restorer.
func (m *Manager) Find(claim *corev1.PersistentVolumeClaim) (r sitebackup.Restore, err error) {
	if _, err := m.records.Get(recordKey(sitebackup.Claim{Namespace: claim.Namespace, Name: claim.Name}), &r); err != nil {
		return r, err
	}
	if r.Token == "" || r.Token != restoreclaim.Token(claim) {
		return sitebackup.Restore{}, fmt.Errorf("no restore was started for this PVC: run `controld backup restore SET -n %s --pvc %s`, or create it again without its data source", claim.Namespace, claim.Name)
	}
	m.setExpiry(r.Claim, time.Time{})
	return r, restoreclaim.CheckTarget(claim, r.Source)
}

// Fill implements restoreclaim.Restorer.
func (m *Manager) Fill(claim *corev1.PersistentVolumeClaim, volume restoreclaim.Volume) bool {
	if !m.commands.TryLock() { // No job may start while a command changes its record. The provisioner asks again.
		return false
	}
	defer m.commands.Unlock()
	r, err := m.Find(claim)
	if err != nil || isStopped(r) || !m.isLeading() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next := &job{jobTarget: jobTarget{token: r.Token, Volume: volume}, attempt: 1, ended: make(chan struct{})}
	last := m.jobs[r.Claim]
	if last != nil && !last.isRunning() && volume.Driver == cephapi.Driver {
		last.Node = volume.Node // The delay and the limit of attempts also apply across nodes.
	}
	if last != nil && !last.isRunning() && !last.complete {
		last.Bytes = volume.Bytes // They also apply when a volume is enlarged.
	}
	switch {
	case last == nil:
	case last.jobTarget != next.jobTarget:
		if last.cancel(); last.isRunning() {
			return false
		}
	case last.isRunning():
		return false
	case last.complete, time.Now().Before(last.retryAt):
		return last.complete
	default:
		next.attempt = last.attempt + 1
	}
	if m.hasFreeSlot(volume.Node) {
		ctx, cancel := context.WithCancel(m.term)
		m.jobs[r.Claim], next.cancel = next, cancel
		go m.run(ctx, r, next)
	}
	return false
}

// hasFreeSlot requires m.mu.
func (m *Manager) hasFreeSlot(node string) bool {
	total, onNode := 0, 0
	for _, j := range m.jobs {
		if j.isRunning() {
			if total++; j.Node == node {
				onNode++
			}
		}
	}
	return total < maxJobs && onNode < maxJobsPerNode
}

func (m *Manager) run(ctx context.Context, r sitebackup.Restore, j *job) {
	defer close(j.ended)
	defer j.cancel()
	var nextSize int64
	store := func(phase sitebackup.Phase, progress sitebackup.Progress, message string) {
		err := m.update(ctx, r, func(r *sitebackup.Restore) {
			r.Phase, r.Progress, r.Error, r.SizeBytes = phase, progress, message, max(r.SizeBytes, nextSize)
		})
		if err != nil && ctx.Err() == nil {
			m.log.Warn("cannot store the state of a volume restore", "pvc", r.Key(), "error", err)
		}
	}
	size := r.Source.Data.Bytes
	store(sitebackup.PhaseRunning, sitebackup.Progress{TotalBytes: size}, r.Error)
	var lastStored time.Time
	request := sitebackup.Job{Driver: j.Driver, Restore: &sitebackup.RestoreJob{Handle: j.Handle, Block: r.Source.Block, Data: r.Source.Data}}
	request.Restore.Data.SectorBytes = cmp.Or(r.Source.Data.SectorBytes, r.SectorBytes)
	err := m.sets.runJob(ctx, j.Node, request, func(progress sitebackup.Progress) {
		if progress.Bytes > 0 && time.Since(lastStored) >= progressInterval {
			store(sitebackup.PhaseRunning, progress, "")
			lastStored = time.Now()
		}
	})
	j.complete, j.retryAt = err == nil, time.Now().Add(min(firstRetryDelay<<min(j.attempt-1, maxAttempts), maxRetryDelay))
	tooSmall, isTooSmall := errors.AsType[*sitebackup.TooSmallError](err)
	if isTooSmall {
		nextSize = tooSmall.NextSize(j.Bytes)
	}
	switch {
	case err == nil:
		store(sitebackup.PhaseSucceeded, sitebackup.Progress{Bytes: size, TotalBytes: size}, "")
	case ctx.Err() != nil:
	case nextSize > 0 && j.attempt < maxAttempts:
		message := fmt.Sprintf("the files do not fit into %s; retrying with %s. To choose a size, run %s",
			disks.Bytes(j.Bytes), disks.Bytes(nextSize), r.CommandWithSize())
		store(sitebackup.PhaseWaiting, sitebackup.Progress{}, message)
	case nextSize > 0:
		store(sitebackup.PhaseFailed, sitebackup.Progress{}, fmt.Sprintf("%.1000s; for more than %s, run %s", err, disks.Bytes(j.Bytes), r.CommandWithSize()))
	case isTooSmall:
		advice := "a larger volume would not help: delete the PVC, and restore it with a --storage-class that has the old file system"
		store(sitebackup.PhaseFailed, sitebackup.Progress{}, fmt.Sprintf("%.1000s; %s", err, advice))
	case j.attempt >= maxAttempts, errors.Is(err, restic.ErrDamaged):
		store(sitebackup.PhaseFailed, sitebackup.Progress{}, fmt.Sprintf("%.1000s; run the restore again, or delete the PVC and restore another set", err))
	default:
		store(sitebackup.PhaseWaiting, sitebackup.Progress{}, fmt.Sprintf("%.1000s; retrying", err))
	}
}

// stopJob cancels the PVC's job, waits for its end, and forgets its result. It requires m.commands.
func (m *Manager) stopJob(claim sitebackup.Claim) {
	m.mu.Lock()
	j := m.jobs[claim]
	delete(m.jobs, claim)
	m.mu.Unlock()
	if j != nil {
		j.cancel()
		<-j.ended
	}
}
