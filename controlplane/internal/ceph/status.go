package ceph

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/ceph"
	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// statusTimeout is longer than an election of the monitors.
	statusTimeout       = 6 * time.Second
	healthCheckInterval = 30 * time.Second
	// fillingUpPercent is well below the 95% at which Ceph stops all writes.
	fillingUpPercent = 70
)

// blockingChecks are Ceph's health checks during which some reads or writes wait.
var blockingChecks = []string{"PG_AVAILABILITY", "OSD_FULL", "POOL_FULL", "MDS_ALL_DOWN", "OBJECT_UNFOUND", "TOO_FEW_OSDS"}

// warningsOf turns the answer to `ceph status` into warnings.
func warningsOf(c connection, s ceph.Status, err error) (warnings []health.Warning) {
	if c.MonitorKey != "" {
		return health.FromMessages(health.CephUnavailable, "", "Ceph is only partly set up: run `controld storage enable` again")
	}
	if err != nil {
		reason := "they have no quorum, or this peer cannot reach them"
		if !errors.Is(err, context.DeadlineExceeded) {
			reason = err.Error()
		}
		return health.FromMessages(health.CephUnavailable, "", fmt.Sprintf("Ceph's monitors (%s) do not answer, so volumes on Ceph wait: %s",
			strings.Join(slices.Sorted(maps.Keys(c.Monitors)), ", "), reason))
	}
	for _, code := range slices.Sorted(maps.Keys(s.Health.Checks)) {
		switch check := s.Health.Checks[code]; {
		case check.Muted:
		case slices.Contains(blockingChecks, code):
			warnings = append(warnings, health.Newf(health.CephUnavailable, "", "volumes on Ceph wait: %s (%s)", check.Summary.Message, code))
		default:
			warnings = append(warnings, health.Newf(health.CephUnhealthy, "", "Ceph reports: %s (%s)", check.Summary.Message, code))
		}
	}
	if _, reported := s.Health.Checks["TOO_FEW_OSDS"]; s.Usage.Total == 0 && !reported { // A new manager needs some time to report it.
		warnings = append(warnings, health.Newf(health.CephUnavailable, "", "volumes on Ceph wait: Ceph has no disk yet"))
	}
	if used, total := s.Usage.Used, s.Usage.Total; total > 0 && used/(total/100+1) >= fillingUpPercent {
		warnings = append(warnings, health.Newf(health.CephFillingUp, "", "Ceph's disks are %d%% full, and writes stop when one of them reaches 95%%", used/(total/100+1)))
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
		delay.Sleep(ctx, healthCheckInterval)
	}
	return nil
}

func (m *Manager) warnings() []health.Warning {
	if last := m.lastWarnings.Load(); last != nil {
		return slices.Clone(*last)
	}
	return nil
}

func (m *Manager) checkHealth(ctx context.Context) []health.Warning {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) || ceph.FindPrograms() != nil {
		return nil
	}
	if err != nil {
		return health.FromMessages(health.CephUnavailable, "", err.Error())
	}
	status, err := c.status(ctx)
	return append(warningsOf(c, status, err), movedMonitors(c, status.Quorum, m.API.CachedNodes())...)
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
	result := cephapi.Status{Disks: []ceph.Disk{}, Warnings: []string{}}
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
	status, err := c.status(ctx)
	result.Health, result.Bytes, result.UsedBytes = status.Health.Status, status.Usage.Total, status.Usage.Used
	if result.Warnings = append(result.Warnings, health.Messages(warningsOf(c, status, err))...); err != nil {
		return result, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*statusTimeout)
	defer cancel()
	all, err := c.client().Disks(ctx)
	if result.Disks = append(result.Disks, all...); err != nil {
		result.Warnings = append(result.Warnings, err.Error())
	}
	return result, nil
}
