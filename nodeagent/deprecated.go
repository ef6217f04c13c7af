package nodeagent

import (
	"context"

	v1 "k8s.io/api/core/v1"
)

// Absent is the former name of RegistrationError.
//
// Deprecated: Use [Agent.RegistrationError].
func (a *Agent) Absent() error { return a.RegistrationError() }

// Alone is the former name of OfflinePodCount.
//
// Deprecated: Use [Agent.OfflinePodCount].
func (a *Agent) Alone() int { return a.OfflinePodCount() }

// OtherDriver is the former name of CgroupDriverMismatch.
//
// Deprecated: Use [Agent.CgroupDriverMismatch].
func (a *Agent) OtherDriver(ctx context.Context) string { return a.CgroupDriverMismatch(ctx) }

// TellVolumes is the former name of ReportVolumesInUse.
//
// Deprecated: Use [Agent.ReportVolumesInUse].
func (a *Agent) TellVolumes(ctx context.Context) (*v1.Node, error) { return a.ReportVolumesInUse(ctx) }
