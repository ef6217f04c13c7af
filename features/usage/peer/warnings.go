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
		if w, found := v.warning(); found {
			warnings = append(warnings, w)
		}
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

// warning returns false if the volume has none.
func (v volumeState) warning() (health.Warning, bool) {
	code, problem, began, lacksBytes := health.VolumeFillingUp, "is running out of space", v.LowSince, v.Bytes.Low
	if !v.FullSince.IsZero() {
		code, problem, began, lacksBytes = health.VolumeFull, "is full", v.FullSince, v.Bytes.Full
	}
	if began.IsZero() {
		return health.Warning{}, false
	}
	level := fmt.Sprintf("%d%% of its inodes are used, so it has room for %d more files%s", v.Inodes.Percent(), v.Inodes.Available, forecast(v.Inodes))
	if lacksBytes {
		level = fmt.Sprintf("%d%% of %s are used, and %s are left%s", v.Bytes.Percent(), disks.Bytes(v.Bytes.Capacity()), disks.Bytes(v.Bytes.Available), forecast(v.Bytes))
	}
	subject := v.Claim.Namespace + "/" + v.Claim.Name
	w := health.Newf(code, "", "PVC %s %s: %s", subject, problem, level)
	w.Subject, w.Since, w.NextStep = subject, began, v.Claim.nextStep()
	return w, true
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
