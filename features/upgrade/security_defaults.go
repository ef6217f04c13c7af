package upgrade

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
)

// maxSecurityNoteLength keeps long lists of namespaces within the size limit of a plan.
const maxSecurityNoteLength = 8000

// withSecurityNotes applies the security defaults that 0.2.0 lacks when the step from previous to next finishes an upgrade
// from that release. The notes are part of the plan, because the command that prints them is still that of 0.2.0.
func (k *Coordinator) withSecurityNotes(ctx context.Context, previous, next Plan) Plan {
	finishes := previous.Stage != Preflight && next.Stage == Done && !next.Back && !next.System
	fromFloor := slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Role == Peer && readsOnlyOwnFile(h.Before["controld"]) })
	if k.ApplySecurityDefaults == nil || !finishes || !fromFloor {
		return next
	}
	next.Notes = slices.Clone(next.Notes)
	for _, note := range k.ApplySecurityDefaults(ctx) {
		next.Notes = append(next.Notes, health.Truncate(note, maxSecurityNoteLength))
	}
	return next
}
