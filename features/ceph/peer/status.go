package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	// statusTimeout is longer than an election of the monitors.
	statusTimeout        = 6 * time.Second
	healthCheckInterval  = 30 * time.Second
	monitorProbeInterval = 3 * time.Second
	// fillingUpPercent is well below the 95% at which Ceph stops all writes.
	fillingUpPercent = 70
)

// blockingChecks are Ceph's health checks during which some reads or writes wait.
var blockingChecks = []string{"PG_AVAILABILITY", "OSD_FULL", "POOL_FULL", "MDS_ALL_DOWN", "OBJECT_UNFOUND", "TOO_FEW_OSDS"}

// warningsOf turns an observation into warnings. Each has its own subject, and so its own start time.
func warningsOf(c connection, o observation) (warnings []health.Warning) {
	if c.awaitsFirstQuorum() {
		return health.FromMessages(health.CephUnavailable, "", "Ceph is only partly set up: run `controld storage enable` again")
	}
	if !o.isVerified() {
		return []health.Warning{unverifiedWarning(o)}
	}
	s := o.status
	for _, code := range slices.Sorted(maps.Keys(s.Health.Checks)) {
		switch check := s.Health.Checks[code]; {
		case check.Muted:
		case slices.Contains(blockingChecks, code):
			warnings = append(warnings, health.Newf(health.CephUnavailable, "", "volumes on Ceph wait: %s (%s)", check.Summary.Message, code).WithSubject(code))
		default:
			warnings = append(warnings, health.Newf(health.CephUnhealthy, "", "Ceph reports: %s (%s)", check.Summary.Message, code).WithSubject(code))
		}
	}
	if _, reported := s.Health.Checks["TOO_FEW_OSDS"]; s.Usage.Total == 0 && !reported { // A new manager needs some time to report it.
		warnings = append(warnings, health.Newf(health.CephUnavailable, "", "volumes on Ceph wait: Ceph has no disk yet").WithSubject("TOO_FEW_OSDS"))
	}
	if used, total := s.Usage.Used, s.Usage.Total; total > 0 && used/(total/100+1) >= fillingUpPercent {
		warnings = append(warnings, health.Newf(health.CephFillingUp, "", "Ceph's disks are %d%% full, and writes stop when one of them reaches 95%%", used/(total/100+1)))
	}
	return warnings
}

// unverifiedWarning states an outage only if there is evidence of one.
func unverifiedWarning(o observation) health.Warning {
	switch {
	case o.err != nil && o.monitors.majorityIsImpossible():
		return health.Newf(health.CephUnavailable, "", "Ceph's monitors (%s) do not answer, so volumes on Ceph wait: they are down, or this peer cannot reach them",
			strings.Join(o.monitors[ceph.Unreachable], ", ")).WithSubject("monitors")
	case hosttool.Code(o.err) == int(syscall.EACCES):
		return health.Newf(health.CephUnavailable, "", "Ceph refuses the cluster's key, so no volume can be created or mounted: %v", o.err).
			WithSubject("key").WithNextStep("Run `controld storage connect` with a valid key.")
	case !o.monitors.majorityAnswers():
		return health.Newf(health.CephHealthUnknown, "", "Ceph's health is not known: only %d of its %d monitors have answered this peer in time",
			len(o.monitors[ceph.Answering]), o.monitors.count())
	case errors.Is(o.err, context.DeadlineExceeded):
		return health.Newf(health.CephHealthUnknown, "", "Ceph's health is not known: its monitors run, but `ceph status` took longer than %v", slowStatusTimeout)
	}
	return health.Newf(health.CephHealthUnknown, "", "Ceph's health is not known: %v", o.err)
}

// evictionWarnings names the replicated volumes that their nodes can no longer use. A node finds such a shared volume
// itself, but the kernel's RBD client does not show that it is on the blocklist.
func (c connection) evictionWarnings(ctx context.Context) (warnings []health.Warning) {
	ctx, cancel := context.WithTimeout(ctx, slowStatusTimeout)
	defer cancel()
	evicted, err := c.client().Evicted(ctx)
	if err != nil {
		return []health.Warning{health.Newf(health.CephHealthUnknown, "", "it is not known whether Ceph has evicted a volume's client: %v", err)}
	}
	for _, a := range evicted {
		record, err := c.client().VolumeRecord(ctx, a.Volume)
		if errors.Is(err, ceph.ErrNotFound) || err == nil && record.Pool == cephapi.Shared {
			continue
		}
		warnings = append(warnings, health.Newf(health.CephClientProblem, a.Node,
			"Ceph has evicted the client of the volume %s: delete all pods that use the volume on node %s", a.Volume, a.Node).WithSubject(a.Volume))
	}
	return warnings
}

func (c connection) status(ctx context.Context) (ceph.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return c.client().Status(ctx)
}

// monitorHealth runs apart from `controld status`, whose other checks would time out while Ceph does not answer.
func (m *Manager) monitorHealth(ctx context.Context) error {
	for ctx.Err() == nil {
		m.lastWarnings.Store(new(m.checkHealth(ctx)))
		m.awaitNextCheck(ctx)
	}
	return nil
}

// awaitNextCheck returns early if a majority of the monitors has stopped, or has returned.
func (m *Manager) awaitNextCheck(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, healthCheckInterval)
	defer cancel()
	c, err := m.connection()
	if err != nil || ceph.FindPrograms() != nil {
		<-ctx.Done()
		return
	}
	for delay.Sleep(ctx, monitorProbeInterval) {
		if c.probeMonitors(ctx).majorityAnswers() != m.monitorsAnswered {
			return
		}
	}
}

func (m *Manager) warnings() []health.Warning {
	if last := m.lastWarnings.Load(); last != nil {
		return slices.Clone(*last)
	}
	if _, err := m.connection(); err != nil {
		return nil
	}
	return []health.Warning{health.Newf(health.CephHealthUnknown, "", "Ceph's health is not known yet, because this peer has just started")}
}

func (m *Manager) checkHealth(ctx context.Context) []health.Warning {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) || ceph.FindPrograms() != nil {
		return nil
	}
	if err != nil {
		return health.FromMessages(health.CephUnavailable, "", err.Error())
	}
	o := c.observe(ctx)
	m.monitorsAnswered = o.monitors.majorityAnswers()
	warnings := append(warningsOf(c, o), movedMonitors(c, o.status.Quorum, m.API.CachedNodes())...)
	if !o.isVerified() {
		m.lastSpace.Store(nil)
		return warnings
	}
	m.lastSpace.Store(usableSpace(o.status.Usage.Used, o.status.Usage.Total))
	if m.TimeLeft != nil {
		left, low := m.TimeLeft()
		warnings = withTimeLeft(warnings, left, low)
	}
	if c.SetUpByTripod {
		m.repairManager(ctx, c, o.status)
	}
	return slices.Concat(warnings, c.evictionWarnings(ctx), c.fileSystemWarnings(ctx))
}

// repairManager ignores errors, because the warning of each problem stays until its repair has succeeded.
func (m *Manager) repairManager(ctx context.Context, c connection, status ceph.Status) {
	ctx, cancel := context.WithTimeout(ctx, slowStatusTimeout)
	defer cancel()
	_ = c.client().DisableBrokenModule(ctx, status)
	instance, err := c.client().BlockedManager(ctx)
	if err != nil || instance == 0 {
		return
	}
	m.Log.Warn("restarting Ceph's manager, because Ceph has evicted one of its clients")
	_ = c.client().RestartManager(ctx, instance)
}

func (m *Manager) hostWarnings() []health.Warning {
	if _, err := m.connection(); err != nil {
		return nil
	}
	if err := ceph.FindPrograms(); err != nil {
		return health.FromMessages(health.CephClientProblem, m.Identity.Name, "peer "+m.Identity.Name+" cannot manage volumes on Ceph: "+err.Error())
	}
	return nil
}

func (m *Manager) status(ctx context.Context) (cephapi.Status, error) {
	result := cephapi.Status{Disks: []cephapi.Disk{}, Warnings: []string{}}
	c, err := m.connection()
	if errors.Is(err, errNotConnected) {
		return result, nil
	}
	if err != nil {
		return result, err
	}
	result.Connected, result.FSID, result.Monitors, result.BlockPool, result.FileSystem = true, c.FSID, c.client().Monitors, c.BlockPool, c.FileSystem
	if result.Warnings = append(result.Warnings, health.Messages(m.hostWarnings())...); len(result.Warnings) > 0 {
		return result, nil
	}
	o := c.observe(ctx)
	result.Warnings = append(result.Warnings, health.Messages(warningsOf(c, o))...)
	if !o.isVerified() {
		return result, nil
	}
	result.Health, result.Bytes, result.UsedBytes = o.status.Health.Status, o.status.Usage.Total, o.status.Usage.Used
	result.Warnings = append(result.Warnings, health.Messages(slices.Concat(c.evictionWarnings(ctx), c.fileSystemWarnings(ctx)))...)
	ctx, cancel := context.WithTimeout(ctx, slowStatusTimeout)
	defer cancel()
	all, silent, err := c.disks(ctx)
	result.Disks = append(result.Disks, all...)
	switch {
	case err != nil:
		result.DisksWarning = err.Error()
	case len(silent) > 0:
		result.DisksWarning = fmt.Sprintf("the disks %v have not answered this peer in time, although Ceph counts them as up", silent)
	}
	if result.DisksWarning != "" {
		result.Warnings = append(result.Warnings, result.DisksWarning)
	}
	return result, nil
}

// disks returns all OSDs, and the IDs of those that Ceph counts as up although they do not answer. If only the latter are
// unknown, it returns the OSDs with the error.
func (c connection) disks(ctx context.Context) (all []cephapi.Disk, silent []int, err error) {
	if all, err = c.client().Disks(ctx); err != nil {
		return nil, nil, err
	}
	_, silent, err = c.client().StoppedDisks(ctx)
	return all, silent, err
}
