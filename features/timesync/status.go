package timesync

import (
	"encoding/json"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

const statusFormat = 1

// status is the result of the last Reconcile. The modification time of its file is the last time that the host knew.
type status struct {
	Format int    `json:"format"`
	Owner  string `json:"owner"`
	Mode   Mode   `json:"mode"`
	// Applied is the hash of the service files with which chrony was last restarted, or empty if there are none.
	Applied string `json:"applied,omitempty"`
	// PeersAnswered is set once a peer has served the time to this host.
	PeersAnswered bool `json:"peersAnswered,omitempty"`
	// RefusedConfig is the hash of the operator's configuration with which chrony selected none of the own sources.
	RefusedConfig string `json:"refusedConfig,omitempty"`

	// The other fields are valid only during this boot. Their times count from its start, because the clock may jump.
	Boot         string        `json:"boot"`
	SourceLostAt time.Duration `json:"sourceLostAt,omitempty"`
	RefusedAt    time.Duration `json:"refusedAt,omitempty"`
	ProblemAt    time.Duration `json:"problemAt,omitempty"`
	Code         health.Code   `json:"code,omitempty"`
	Problem      string        `json:"problem,omitempty"`
	// Lasting is set once the problem has been seen throughout the grace period.
	Lasting bool `json:"lasting,omitempty"`
}

// readStatus treats a damaged file as missing, because Reconcile computes everything in it again.
func (h Host) readStatus() (s status) {
	if json.Unmarshal([]byte(h.read(statusFile)), &s) != nil || s.Format != statusFormat {
		return status{Format: statusFormat}
	}
	return s
}

func (s *status) setProblem(code health.Code, problem string, now time.Duration) {
	if code != s.Code {
		s.ProblemAt = now
	}
	s.Code, s.Problem, s.Lasting = code, problem, code != "" && now-s.ProblemAt >= gracePeriod
}

// Warnings returns the lasting problem of the host with the given name, if daemon is in charge of its time.
func (h Host) Warnings(daemon, name string) []health.Warning {
	if s := h.readStatus(); s.Owner == daemon && s.Lasting {
		return []health.Warning{health.Newf(s.Code, name, "on %s, %s", name, s.Problem)}
	}
	return nil
}
