package coordinator

import (
	"context"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	requestTimeout = 100 * time.Second
	deleteTimeout  = 24 * time.Hour
)

// Feature serves the backup commands other than init and restore, and runs the schedule.
func Feature(site Site, destination *access.Manager) feature.Feature {
	open := func(ctx context.Context, a sitebackup.Access) (session, error) {
		return newSession(destination.Open(ctx, a))
	}
	runs, log, current := newRuns(site.Peer), site.Log.With("component", "sitebackup"), settings(site.CurrentConfig)
	c := &coordinator{
		settings: current, stateDir: site.Config.StateDir, version: site.Version, log: log, runs: runs, source: site, open: open,
		members: site.Raft.Members, pruning: &destination.Pruning, holds: site.Holds, attemptDelay: defaultAttemptDelay,
		summary:             &summary{settings: current, runs: runs, source: site, open: open, log: log, hasClaims: site.hasClaims, hasSecondHost: destination.HasSecondHost},
		openForBackup:       func(ctx context.Context) (session, error) { return newSession(destination.OpenForBackup(ctx)) },
		eraseReplacedCopies: destination.EraseReplacedCopies,
	}
	r := reporter{runs: runs, settings: current}
	f := feature.Feature{
		Tasks:  []feature.Task{{Name: "backup cleanup", Run: c.removeStaged}},
		Routes: routes(site, c, r), Metrics: []prometheus.Collector{r},
		Operations: feature.Operations{operation.Backup: nil, operation.BackupVerify: nil},
	}
	if site.Identity.Alone {
		return f
	}
	for _, kind := range runKinds {
		f.Operations[kind] = runs.Source(kind)
	}
	lead := feature.ReadyAtOnce("backups", c.lead)
	lead.Unused = func() bool { return current.destination() == sitebackup.OnSite && !site.hasClaims() }
	f.LeaderTasks = []feature.LeaderTask{lead}
	f.Warnings, f.Check = r.warnings, site.checkDestinations
	f.Status = func(s *peer.Status) {
		if status, err := r.status(); err == nil && isInUse(status) { // The warnings report the error.
			s.Backup = &status
		}
	}
	return f
}

func newSession(s *access.Session, err error) (session, error) {
	if err != nil {
		return session{}, err
	}
	return session{
		Catalog: s.Catalog, executor: s, destination: s.Destination, recoveryKeyOutdated: s.RecoveryKeyOutdated, handovers: s.Handovers,
		copies: s.Copies, budget: s.Budget, reopen: func(ctx context.Context) (session, error) { return newSession(s.Reopen(ctx)) },
	}, nil
}

// removeStaged deletes what a backup had staged when controld was killed.
func (c *coordinator) removeStaged(context.Context) error {
	if err := c.tasks.ifIdle(func() error { return os.RemoveAll(stagingDir(c.stateDir)) }); err != nil {
		c.log.Warn("cannot remove the files of an interrupted backup", "error", err)
	}
	return nil
}

func routes(site Site, c *coordinator, r reporter) []hostapi.Handler {
	create := func(ctx context.Context, _ hostapi.None) (sitebackup.Run, error) { return c.create(ctx, false) }
	verify := func(ctx context.Context, q sitebackup.SetRequest) (sitebackup.Run, error) {
		return c.verify(ctx, q.Set, false)
	}
	return []hostapi.Handler{
		hostapi.Handle(sitebackup.CreateRoute, feature.OnLeader(site.Peer, sitebackup.CreateRoute, requestTimeout, create)),
		hostapi.Handle(sitebackup.VerifyRoute, feature.OnLeader(site.Peer, sitebackup.VerifyRoute, requestTimeout, verify)),
		hostapi.Handle(sitebackup.CancelRoute, feature.OnLeader(site.Peer, sitebackup.CancelRoute, requestTimeout, c.cancel)),
		hostapi.Handle(sitebackup.DeleteRoute, feature.OnLeader(site.Peer, sitebackup.DeleteRoute, deleteTimeout, hostapi.NoResponse(c.delete))),
		hostapi.Handle(sitebackup.PinRoute, feature.OnLeader(site.Peer, sitebackup.PinRoute, requestTimeout, c.pin)),
		hostapi.Handle(sitebackup.UnpinRoute, feature.OnLeader(site.Peer, sitebackup.UnpinRoute, requestTimeout, c.unpin)),
		hostapi.Handle(sitebackup.ListRoute, hostapi.NoRequest(c.list)),
		hostapi.Handle(sitebackup.StatusRoute, func(context.Context, hostapi.None) (sitebackup.Status, error) { return r.status() }),
		hostapi.Handle(sitebackup.BarrierRoute, c.barriers.serve),
		hostapi.Handle(sitebackup.PeerConfigFilesRoute, hostapi.NoRequest(site.configFiles)),
	}
}
