package peer

import (
	"fmt"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage/peer/fill"
)

// warnings leaves Ceph to its own feature, which asks for Monitor.CephTimeLeft.
func (s *state) warnings() []health.Warning {
	warnings := s.Workloads.Warnings()
	for _, v := range s.Volumes {
		warnings = append(warnings, v.warnings()...)
	}
	for node, n := range s.Nodes {
		for name, p := range n.Pools {
			if !p.LowSince.IsZero() {
				w := health.Newf(health.StoragePoolFillingUp, node, "pool %s on node %s is %d%% allocated, with %s left for new and growing volumes%s",
					name, node, p.Bytes.Percent(), disks.Bytes(p.Bytes.Available), forecast(p.Bytes))
				w.Subject, w.Since = name, p.LowSince
				warnings = append(warnings, w)
			}
		}
	}
	health.Sort(warnings)
	return warnings
}

// warnings returns the most urgent warning first.
func (v volumeState) warnings() (warnings []health.Warning) {
	if !v.FullSince.IsZero() {
		w := v.warning(health.VolumeFull, "is full", v.Bytes.Full)
		w.Since = v.FullSince
		warnings = append(warnings, w)
	}
	if !v.LowSince.IsZero() {
		w := v.warning(health.VolumeFillingUp, "is running out of space", v.Bytes.Low)
		w.Since = v.LowSince
		warnings = append(warnings, w)
	}
	return warnings
}

func (v volumeState) warning(code health.Code, problem string, lacksBytes bool) health.Warning {
	level := fmt.Sprintf("%d%% of its inodes are used, so it has room for %d more files%s", v.Inodes.Percent(), v.Inodes.Available, forecast(v.Inodes))
	if lacksBytes {
		level = fmt.Sprintf("%d%% of %s are used, and %s are left%s", v.Bytes.Percent(), disks.Bytes(v.Bytes.Capacity()), disks.Bytes(v.Bytes.Available), forecast(v.Bytes))
	}
	subject := v.Claim.Namespace + "/" + v.Claim.Name
	return health.Newf(code, "", "PVC %s %s: %s", subject, problem, level).WithSubject(subject).WithNextStep(v.Claim.nextStep())
}

func forecast(l fill.Level) string {
	if left := l.TimeLeft(); left != "" {
		return "; at its recent rate it will be full in " + left
	}
	return ""
}

// nextStep proposes half as much space again, which ends the warning even for a full volume.
func (c claim) nextStep() string {
	if !c.Expandable {
		return fmt.Sprintf("Delete files in the volume, or enlarge it on its storage system, because Kubernetes cannot expand this PVC. "+
			"`kubectl -n %s describe pvc %s` lists the pods that use it.", c.Namespace, c.Name)
	}
	unit := int64(1 << 20)
	if c.SizeBytes >= 1<<30 {
		unit = 1 << 30
	}
	size := resource.NewQuantity((c.SizeBytes+c.SizeBytes/2+unit-1)/unit*unit, resource.BinarySI)
	return fmt.Sprintf("Delete files in the volume, or expand it with `kubectl -n %s patch pvc %s -p '%s'`.",
		c.Namespace, c.Name, `{"spec":{"resources":{"requests":{"storage":"`+size.String()+`"}}}}`)
}
