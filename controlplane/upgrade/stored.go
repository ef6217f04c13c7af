package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/upkeep"
)

// mostStored is the size of a plan in bytes. The store takes 2 MiB in a request, which may have the last plan too.
const mostStored = 900 << 10

// mostPlain is the size up to which a plan is stored as it is, which the builds that know no Befores read too.
const mostPlain = 128 << 10

// stored is a Plan in the store. Most hosts change the same packages, so that each list of them is there once.
type stored struct {
	Plan
	Befores []upkeep.Versions `json:"befores,omitempty"`
	// Of is the place in Befores for each of Hosts.
	Of []int `json:"of,omitempty"`
}

func (p Plan) stored() stored {
	s, places := stored{Plan: p}, map[string]int{}
	if b, err := json.Marshal(p); err == nil && len(b) <= mostPlain {
		return s
	}
	s.Hosts = slices.Clone(p.Hosts)
	for i, h := range p.Hosts {
		key := fmt.Sprintf("%q", h.Before)
		at, ok := places[key]
		if !ok {
			at, places[key], s.Befores = len(s.Befores), len(s.Befores), append(s.Befores, h.Before)
		}
		s.Hosts[i].Before, s.Of = nil, append(s.Of, at)
	}
	return s
}

func (s stored) plan() Plan {
	for i, at := range s.Of {
		if i < len(s.Hosts) && at >= 0 && at < len(s.Befores) {
			s.Hosts[i].Before = s.Befores[at]
		}
	}
	return s.Plan
}

// Sent is a Progress on its way to a command, which asks five times a second and takes no answer beyond 8 MiB.
type Sent Progress

type onTheWay struct {
	stored
	Waits []string `json:"waits,omitempty"`
}

// MarshalJSON has the plan as the store does.
func (p Sent) MarshalJSON() ([]byte, error) { return json.Marshal(onTheWay{p.stored(), p.Waits}) }

// UnmarshalJSON reads what MarshalJSON wrote.
func (p *Sent) UnmarshalJSON(b []byte) error {
	var s onTheWay
	err := json.Unmarshal(b, &s)
	*p = Sent{s.plan(), s.Waits}
	return err
}

// tooLarge says why the store would not take a plan, if so.
func (p Plan) tooLarge() []string {
	if b, err := json.Marshal(p.stored()); err == nil && len(b) <= mostStored {
		return nil
	}
	return []string{fmt.Sprintf("the packages of %d hosts differ too much for one upgrade: --skip some of them, and upgrade those next", len(p.Hosts))}
}
