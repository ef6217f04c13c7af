package notify

import (
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	maxSilence  = 90 * 24 * time.Hour
	maxSilences = 100
)

// Selector selects the warnings of one code. An empty Host or Subject matches all.
type Selector struct {
	Code    health.Code `json:"code"`
	Host    string      `json:"host,omitempty"`
	Subject string      `json:"subject,omitempty"`
}

// Silence keeps warnings from being announced. One that outlasts the silence is announced then.
type Silence struct {
	Selector
	Until time.Time `json:"until"`
}

// Silences may include expired ones.
type Silences []Silence

// Active returns the silences that have not expired.
func (s Silences) Active(now time.Time) Silences {
	return slices.DeleteFunc(append(Silences{}, s...), func(silence Silence) bool { return !now.Before(silence.Until) })
}

// Cover reports whether w is silenced. The two codes of a dead host stand for each other.
func (s Silences) Cover(w health.Warning, now time.Time) bool {
	return slices.ContainsFunc(s, func(silence Silence) bool {
		return now.Before(silence.Until) && (silence.Code == w.Code || isHostDown(silence.Code) && isHostDown(w.Code)) &&
			(silence.Host == "" || silence.Host == w.Host) && (silence.Subject == "" || silence.Subject == w.Subject)
	})
}

// OnHosts returns the silences with each host under the name that its warnings have in an Observation.
func (s Silences) OnHosts(hostOf func(name string) string) Silences {
	s = slices.Clone(s)
	for i := range s {
		s[i].Host = hostOf(s[i].Host)
	}
	return s
}

// Add returns the active silences with the requested one at the end. Its host must be one of hosts, or have a silence
// already, so that a silence can be extended while its host is being replaced.
func (s Silences) Add(r SilenceRequest, hosts []string, now time.Time) (Silences, error) {
	if _, known := health.Lookup(r.Code); !known {
		return nil, fmt.Errorf("no warning has the code %q: `controld status` shows the code below each warning", r.Code)
	}
	if r.For <= 0 || r.For > maxSilence {
		return nil, fmt.Errorf("the duration %v is out of range: give a positive one of at most 90 days", r.For)
	}
	isSilenced := slices.ContainsFunc(s.Active(now), func(other Silence) bool { return other.Host == r.Host })
	if r.Host != "" && !slices.Contains(hosts, r.Host) && !isSilenced {
		return nil, fmt.Errorf("no peer, node or warning has the host name %.80q: check it with `controld status` or `kubectl get nodes`; "+
			"for a new host, wait until it has joined, or omit --host", r.Host)
	}
	others, _ := s.Remove(r.Selector, now)
	if len(others) >= maxSilences {
		return nil, fmt.Errorf("the site has %d silences already: end one with `controld notify unsilence`", maxSilences)
	}
	return append(others, Silence{Selector: r.Selector, Until: now.Add(r.For).UTC()}), nil
}

// Remove returns the active silences without the one that has exactly this selector.
func (s Silences) Remove(selector Selector, now time.Time) (rest Silences, found bool) {
	active := s.Active(now)
	rest = slices.DeleteFunc(active, func(silence Silence) bool { return silence.Selector == selector })
	return rest, len(rest) < len(active)
}
