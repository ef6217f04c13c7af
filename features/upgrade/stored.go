package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// maxStoredPlanBytes is the maximum size of a stored plan. A store request is limited to 2 MiB and may contain the previous
// plan too.
const maxStoredPlanBytes = 900 << 10

// deduplicationThresholdBytes is the size up to which a plan is stored without deduplication, so that versions without the Befores
// field can read it.
const deduplicationThresholdBytes = 128 << 10

// planFormat is the format of storedPlan. A plan without a number has format 1. Two releases share each plan, so a
// later format may be written only when every peer reads it.
const planFormat = 1

// storedPlan is the storage format of a Plan. Most hosts change the same packages, so identical package lists are stored
// once.
type storedPlan struct {
	Plan
	Format  int                  `json:"format,omitempty"`
	Befores []upkeepapi.Versions `json:"befores,omitempty"`
	// Of holds, for each of Hosts, the index of its package list in Befores.
	Of []int `json:"of,omitempty"`
}

func (p Plan) storedPlan() storedPlan {
	s, indexes := storedPlan{Plan: p, Format: planFormat}, map[string]int{}
	if b, err := json.Marshal(p); err == nil && len(b) <= deduplicationThresholdBytes {
		return s
	}
	s.Hosts = slices.Clone(p.Hosts)
	for i, h := range p.Hosts {
		key := fmt.Sprintf("%q", h.Before)
		at, ok := indexes[key]
		if !ok {
			at, indexes[key], s.Befores = len(s.Befores), len(s.Befores), append(s.Befores, h.Before)
		}
		s.Hosts[i].Before, s.Of = nil, append(s.Of, at)
	}
	return s
}

func (s storedPlan) plan() Plan {
	for i, at := range s.Of {
		if i < len(s.Hosts) && at >= 0 && at < len(s.Befores) {
			s.Hosts[i].Before = s.Befores[at]
		}
	}
	if s.Format > planFormat {
		s.OneWay = "cannot roll back: a later version recorded the last upgrade: run the command on a peer of that version, or downgrade the hosts with apt"
	}
	return s.Plan
}

// CompactProgress is a Progress in the deduplicated encoding. It is sent to the CLI, which polls five times a second
// and accepts at most 8 MiB.
type CompactProgress Progress

type progressJSON struct {
	storedPlan
	Waits []string `json:"waits,omitempty"`
}

// MarshalJSON encodes the plan in its storage format.
func (p CompactProgress) MarshalJSON() ([]byte, error) {
	return json.Marshal(progressJSON{p.storedPlan(), p.Waits})
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (p *CompactProgress) UnmarshalJSON(b []byte) error {
	var s progressJSON
	err := json.Unmarshal(b, &s)
	*p = CompactProgress{s.plan(), s.Waits}
	return err
}

// sizeLimitProblems returns a failure if the plan does not fit in the store, and nil otherwise.
func (p Plan) sizeLimitProblems() health.Report {
	if b, err := json.Marshal(p.storedPlan()); err == nil && len(b) <= maxStoredPlanBytes {
		return nil
	}
	return health.Report{health.CheckPlan.Fail(fmt.Sprintf("the packages of %d hosts differ too much for one upgrade", len(p.Hosts)),
		"--skip some of them, and upgrade those next")}
}
