package check

import (
	"slices"

	"github.com/tripod-cluster/tripod/test/chaos/internal/history"
)

// unrequestedDeletions finds protected objects that disappeared, or were replaced under their name, although nobody
// asked for that and no restore rolled back their creation.
func unrequestedDeletions(h *history.History) (found []Violation) {
	for i := 1; i < len(h.APISamples); i++ {
		sample := h.APISamples[i]
		for _, object := range h.APISamples[i-1].Protected {
			present := slices.ContainsFunc(sample.Protected, func(o history.Object) bool { return o.UID == object.UID })
			requested := slices.ContainsFunc(h.Deletions, func(d history.Deletion) bool {
				return d.Key == object.Key && !d.At.Before(object.Created) && d.At.Before(sample.Ended)
			})
			if !present && !requested && !rolledBack(h, withinSecond(object.Created), h.APISamples[i-1].Began, sample.Ended) {
				found = append(found, violation(sample.Ended, "%s (UID %s) was deleted", object.Key, object.UID))
			}
		}
	}
	return found
}
