package applications

import (
	"crypto/rand"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// releaseState is the stored lifecycle state of an application, like that of a Helm release.
type releaseState struct {
	// Deployed is the last revision whose operation succeeded, or an installation that was replaced after it had applied
	// objects. It is nil before the first, and once a deletion prunes.
	Deployed *revision `json:"deployed,omitempty"`
	// InstallDigest identifies the manifests of the installation. A rollback to them restores their install rendering.
	InstallDigest string `json:"installDigest,omitempty"`
	// Operation is the current operation, or the last one.
	Operation *operation `json:"operation,omitempty"`
}

type revision struct {
	Digest    string    `json:"digest,omitempty"` // of the manifests
	Version   string    `json:"version,omitempty"`
	Rendering Rendering `json:"rendering"`
}

// operationType is the kind of an operation. Its value is the suffix of its hook events, such as "install" in
// "pre-install".
type operationType string

const (
	opInstall  operationType = "install"
	opUpgrade  operationType = "upgrade"
	opRollback operationType = "rollback"
	opDelete   operationType = "delete"
	// opReapply applies the deployed manifests again, as when a second peer installs the same package. It has no hooks.
	opReapply operationType = "reapply"
)

// phase is a step of an operation. The values of the two hook phases are the prefixes of hook events.
type phase string

const (
	phasePrepare   phase = "prepare"
	phasePreHooks  phase = "pre"
	phaseApply     phase = "apply"
	phasePostHooks phase = "post"
	phaseDone      phase = "done"
)

// operation is the progress of one change of an application.
type operation struct {
	// ID distinguishes this attempt's hook objects from those of earlier attempts.
	ID    string        `json:"id"`
	Type  operationType `json:"type"`
	Stamp string        `json:"stamp"` // the record's Stamp that triggered the operation
	revision
	Phase phase `json:"phase"`
	// Hooks are the hooks of this phase that were started and are not cleaned up yet.
	Hooks []hookRun `json:"hooks,omitempty"`
	// Failure says which hook failed, and why. The operation then stops until the operator retries it.
	Failure string `json:"failure,omitempty"`
}

func (op *operation) hookEvent() string { return string(op.Phase) + "-" + string(op.Type) }

// retry restarts the phase in which a hook failed, and only that phase. It starts with the first hook, because the delete
// policies may have removed objects that the failed hook needs.
func (op *operation) retry() {
	if op.Failure != "" {
		op.ID, op.Hooks, op.Failure = rand.Text(), nil, ""
	}
}

// hookFailed reports whether the record's current change has stopped at a failed hook, and says so in Problem.
func (r *Record) hookFailed() bool {
	op := r.release.Operation
	return op != nil && op.Stamp == r.Stamp && op.Failure != "" && len(op.Hooks) == 0 && r.Problem != ""
}

// hasUnfinishedOperationFor reports whether the unfinished operation leads to the manifests with this digest; "" stands for a removal.
func (s releaseState) hasUnfinishedOperationFor(digest string) bool {
	op := s.Operation
	if op == nil || op.Phase == phaseDone {
		return false
	}
	if op.Type == opDelete {
		return digest == ""
	}
	return digest == op.Digest
}

// withUnfinishedInstallation counts an installation as deployed once it has begun to apply objects. Its workloads may have
// data by now, so as in Helm the next version is an upgrade.
func (s releaseState) withUnfinishedInstallation() releaseState {
	if op := s.Operation; s.Deployed == nil && op != nil && op.Type == opInstall && (op.Phase == phaseApply || op.Phase == phasePostHooks) {
		s.Deployed, s.InstallDigest = new(op.revision), op.Digest
	}
	return s
}

// nextOperation returns the operation that leads to the manifests with this digest and package version; the digest "" stands for a
// removal.
func (s releaseState) nextOperation(digest, version string) *operation {
	op := &operation{ID: rand.Text(), Phase: phasePrepare, revision: revision{Digest: digest, Version: version, Rendering: ForUpgrade}}
	// The last revision that touched the cluster differs from the deployed one after a failed upgrade.
	last := s.Deployed
	if s.Operation != nil {
		last = &s.Operation.revision
	}
	switch {
	case digest == "":
		op.Type = opDelete
		if last != nil {
			op.revision = *last
		}
	case s.Deployed == nil:
		op.Type, op.Rendering = opInstall, ForInstall
	case digest == s.Deployed.Digest && digest == last.Digest:
		op.Type, op.Rendering = opReapply, s.Deployed.Rendering
	case digest == s.Deployed.Digest:
		op.Type, op.Rendering = opRollback, s.Deployed.Rendering
	case version != "" && s.Deployed.Version != "" && apt.Compare(version, s.Deployed.Version) < 0:
		if op.Type = opRollback; digest == s.InstallDigest {
			op.Rendering = ForInstall
		}
	default:
		op.Type = opUpgrade
	}
	return op
}
