package status

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

// maxCheckAge is how long the result of the detailed checks counts as current.
const maxCheckAge = 3 * detailedCheckInterval

// Current returns the state of the peers and nodes, with the warnings of the last periodic checks. It is cheap enough
// for every second, and records nothing. It lacks the fields of the features. The caller must not modify the nodes' maps.
func (c *Collector) Current(ctx context.Context) peer.Status {
	s := c.statusWith(ctx, nil)
	s.Nodes = c.nodeStatuses.get(c.API.CachedNodes())
	s.Health = withRecorded(c.Health.WithSince(basicChecks, time.Now(), s.BasicWarnings()), c.Health.Active())
	if last := c.lastComplete.Load(); s.Ready && (last == nil || time.Since(*last) > maxCheckAge) {
		s.Health = append(s.Health, feature.Unchecked(s.Name, "everything", errors.New("this peer has not finished its periodic checks recently")))
	}
	health.Sort(s.Health)
	return s
}

// FeatureFields returns a status that has only the cheap fields of the features, such as Backup.
func (c *Collector) FeatureFields() (s peer.Status) {
	for _, f := range c.features() {
		if f.Status != nil {
			f.Status(&s)
		}
	}
	return s
}

// withRecorded adds the recorded warnings to those that were just found, unless they repeat them or are known to have ended.
func withRecorded(found, recorded []health.Warning) []health.Warning {
	aboutRaft := func(w health.Warning) bool { return w.Code == health.QuorumLost || w.Code == health.PeerUnreachable }
	if slices.ContainsFunc(recorded, func(w health.Warning) bool { return w.Code == health.PeerAddressMissing }) {
		found = slices.DeleteFunc(found, aboutRaft) // See runBasicChecks.
	}
	identity := func(w health.Warning) health.Warning {
		return health.Warning{Code: w.Code, Host: w.Host, Subject: w.Subject}
	}
	listed := map[health.Warning]bool{}
	for _, w := range found {
		listed[identity(w)] = true
	}
	for _, w := range recorded {
		if !listed[identity(w)] && !aboutRaft(w) {
			found = append(found, w)
		}
	}
	return found
}
