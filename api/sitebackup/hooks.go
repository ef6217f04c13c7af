package sitebackup

import (
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The name of a hook's annotation is its phase, "pre" or "post", one of these domains, and a field such as "command".
const (
	HookDomain       = ".hook.backup.tripod.dev/"
	VeleroHookDomain = ".hook.backup.velero.io/"
)

// HasHooks reports whether the annotations of a pod may define a backup hook.
func HasHooks(annotations map[string]string) bool {
	for key, value := range annotations {
		key = "." + key // Velero's older annotations name no phase.
		if value != "" && (strings.HasSuffix(key, HookDomain+"command") || strings.HasSuffix(key, VeleroHookDomain+"command")) {
			return true
		}
	}
	return false
}

// BarrierRoute keeps the jobs in step that share the hooks of some pods. A job that has a BackupJob.Barrier calls it on
// the leader before and after its pre hooks, and before and after its post hooks. The call returns when all those jobs
// have made it, and fails if one of them has failed.
var BarrierRoute = hostapi.Define[BarrierRequest, BarrierResult](hostapi.Spec{
	Method: "POST", Path: routePrefix + "barrier", Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-backup",
	Stream: true, MaxRequestBytes: 64 << 10,
})

// BarrierRequest says that a job has reached its next barrier.
type BarrierRequest struct {
	Token string `json:"token"`
	// Warning describes the job's hooks that were skipped or have failed so far.
	Warning string `json:"warning,omitempty"`
}

// BarrierResult has the warnings of the other jobs.
type BarrierResult struct {
	Warnings []string `json:"warnings,omitempty"`
}
