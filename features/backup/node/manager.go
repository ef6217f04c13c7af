// Package node runs a node's backup and restore jobs, and serves its configuration files to the peers.
//
// Invariants:
//   - A job is cancelled when its request ends, and at most one job uses a volume.
//   - A pod's post hook is on disk before its pre hook starts, and stays there until it has run or the pod is gone.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/configfiles"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	hookRetryInterval = 5 * time.Second
	// stopTimeout limits the wait for cancelled jobs when noded stops. The next start finishes their cleanup.
	stopTimeout = 5 * time.Second
)

var errReplaced = errors.New("a newer job for the same volume has replaced this job")

// Config connects a Manager to the rest of noded.
type Config struct {
	Node *feature.Node
	// Drivers has the volume drivers by their CSI names.
	Drivers map[string]sitebackup.VolumeDriver
	// PeerTransport returns new connections to HOST:PORT with the node's certificate, and a function that closes them.
	PeerTransport func(address string) (http.RoundTripper, func(), error)
	Pods          func() []*v1.Pod
	// PodCgroup returns a pod's cgroup relative to the hierarchy, or "" if it has none.
	PodCgroup func(types.UID) (string, error)
	Runtime   Runtime
	// Warn records a warning event for a pod.
	Warn func(pod *v1.Pod, reason, message string)
}

// Manager serves the jobs of one node.
type Manager struct {
	cfg        Config
	log        *slog.Logger
	findRestic func() (string, error)
	tempDir    string
	hooks      *hookRunner
	volumes    keyLocks
	parents    parentSnapshots
	recovered  chan struct{}
	cleanupErr atomic.Pointer[error] // It stays until the next start of noded repeats the cleanup.
}

// New returns a Manager without accessing the host.
func New(cfg Config) *Manager {
	stateDir, log := cfg.Node.Config().StateDir, cfg.Node.Log
	return &Manager{
		cfg: cfg, log: log, findRestic: restic.Find, tempDir: filepath.Join(stateDir, "backup-tmp"), recovered: make(chan struct{}),
		hooks: &hookRunner{dir: filepath.Join(stateDir, "backup-hooks"), runtime: cfg.Runtime, warn: cfg.Warn, knownPods: cfg.Pods},
	}
}

// Feature returns the routes, the warnings, and the task that cleans up after an earlier process.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:    []feature.Task{feature.Forever("backup", m.run)},
		Warnings: m.warnings,
		Routes: append(destination.NodeRoutes(destination.HostDirectory(m.cfg.Node.Name, m.cfg.Node.Config().StateDir)),
			hostapi.HandleRaw(sitebackup.JobRoute, m.serveJob),
			hostapi.Handle(sitebackup.NodeConfigFilesRoute, hostapi.NoRequest(m.configFiles)),
		),
	}
}

func (m *Manager) cleanupFailed(err error) {
	m.log.Error("cannot clean up after a backup or restore", "err", err)
	m.cleanupErr.Store(&err)
}

func (m *Manager) warnings() (warnings []health.Warning) {
	if err := m.cleanupErr.Load(); err != nil {
		warnings = append(warnings, health.Newf(health.BackupCleanupFailed, m.cfg.Node.Name, "cannot clean up after a backup or restore: %v", *err))
	}
	if overdue := m.hooks.overdue.Load(); overdue != nil {
		for uid, err := range *overdue {
			warnings = append(warnings, health.New(health.BackupHookPending, m.cfg.Node.Name, err.Error()).WithSubject(uid))
		}
	}
	health.Sort(warnings)
	return warnings
}

func (m *Manager) configFiles(context.Context) ([]sitebackup.ConfigFile, error) {
	cfg := m.cfg.Node.Config()
	dir := cfg.Dir
	if filepath.Base(dir) != "noded" {
		dir = "" // With --config, it can be a directory such as /etc, whose other files are not noded's.
	}
	return configfiles.Read(dir, m.cfg.Node.ConfigFile(), cfg.StaticPodPath, cfg.ImageCredentialProviderConfig)
}

func (m *Manager) run(ctx context.Context) {
	var err error
	for _, driver := range m.cfg.Drivers {
		err = errors.Join(err, driver.Recover(ctx))
	}
	if err = errors.Join(err, os.RemoveAll(m.tempDir)); err != nil { // One broken pool must not stop the backups of the others.
		m.cleanupFailed(err)
	}
	close(m.recovered)
	delay.Repeat(ctx, hookRetryInterval, func() { m.hooks.retryPending(ctx) })
	// The kubelet API closes its connections, which cancels the jobs.
	m.volumes.waitForHolders(stopTimeout)
}

func (m *Manager) serveJob(w http.ResponseWriter, r *http.Request) {
	job, err := sitebackup.JobRoute.Decode(r)
	if err != nil {
		sitebackup.JobRoute.Errors.Write(w, err)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // The server notices a closed connection only after the end of the body.
	err = streamEvents(r.Context(), w, func(ctx context.Context, progress *progressTracker) ([]sitebackup.VolumeResult, error) {
		return m.runJob(ctx, job, progress)
	})
	if err != nil {
		m.log.Warn("a backup or restore job failed", "volumes", volumeHandles(job), "err", err)
	}
}

func (m *Manager) runJob(ctx context.Context, job sitebackup.Job, progress *progressTracker) (results []sitebackup.VolumeResult, err error) {
	handles, driver := volumeHandles(job), m.cfg.Drivers[job.Driver]
	isTest := job.Driver == sitebackup.ScratchDriver && job.Restore != nil
	if isTest {
		driver = m.cfg.Drivers[disks.Driver]
	}
	if len(handles) == 0 {
		return nil, errors.New("a job must either back up or restore volumes")
	}
	if driver == nil {
		return nil, fmt.Errorf("this node cannot back up or restore volumes of the driver %q", job.Driver)
	}
	gateway, err := m.newGatewayClient(job.Gateway)
	if err != nil {
		return nil, err
	}
	defer gateway.close()
	if shared, ok := driver.(sitebackup.SharedVolumeDriver); ok {
		driver = shared.WithLeader(gateway.leader())
	}

	progress.setStep("waiting for an earlier job to end")
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	select {
	case <-m.recovered:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	unlock, err := m.volumes.lock(ctx, func() { cancel(errReplaced) }, handles...)
	if err != nil {
		return nil, err
	}
	defer unlock()

	switch {
	case isTest:
		err = m.testRestore(ctx, *job.Restore, driver, gateway, progress)
	case job.Restore != nil:
		err = restore(ctx, *job.Restore, driver, gateway, progress)
	default:
		results, err = m.runBackup(ctx, *job.Backup, driver, gateway, progress)
	}
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return results, nil
}

func (m *Manager) runBackup(ctx context.Context, job sitebackup.BackupJob, driver sitebackup.VolumeDriver, gateway *gatewayClient,
	progress *progressTracker,
) ([]sitebackup.VolumeResult, error) {
	b := backup{
		job: job, cfg: m.cfg, driver: driver, gateway: gateway, hooks: m.hooks, progress: progress, parents: &m.parents,
		cleanupFailed: m.cleanupFailed,
	}
	if len(job.Volumes) == 0 {
		return nil, b.runHooksOnly(ctx)
	}
	return b.run(ctx)
}

// volumeHandles returns the keys that a job locks, and nothing for a malformed job.
func volumeHandles(job sitebackup.Job) (handles []string) {
	switch {
	case job.Backup != nil && job.Restore == nil && len(job.Backup.Volumes) == 0 && job.Backup.Barrier != "":
		handles = job.Backup.PodUIDs
	case job.Backup != nil && job.Restore == nil:
		for _, volume := range job.Backup.Volumes {
			handles = append(handles, volume.Handle)
		}
	case job.Restore != nil && job.Backup == nil:
		handles = []string{job.Restore.Handle}
	}
	return handles
}
