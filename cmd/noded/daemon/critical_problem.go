package daemon

import (
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// criticalProblemDelay keeps the brief warnings of a start or a retry out of the Node.
const criticalProblemDelay = 10 * time.Second

// knownToPeers are the critical warnings that the peers see without being told. Such a warning would also outlast its
// cause in the Node, because it can be written only after the node's connection has returned.
var knownToPeers = []health.Code{health.NodeNotReady, health.NodeHeartbeatFailing, health.NodeNotRegistered, health.NodeOffline, health.PodsFrozen}

// criticalProblem describes the lasting critical warnings that only the node knows, or returns "" if there are none.
func criticalProblem(warnings []health.Warning, now time.Time) string {
	critical := slices.DeleteFunc(slices.Clone(warnings), func(w health.Warning) bool {
		definition, _ := health.Lookup(w.Code)
		isKnown := slices.Contains(knownToPeers, w.Code) || definition.Relay != health.RelayNever
		return w.Severity != health.SeverityCritical || isKnown || now.Sub(w.Since) < criticalProblemDelay
	})
	if len(critical) == 0 {
		return ""
	}
	problem := fmt.Sprintf("%s: %.1000s", critical[0].Code, critical[0].Message)
	if len(critical) > 1 {
		problem += fmt.Sprintf(" (and %d more)", len(critical)-1)
	}
	return problem
}
