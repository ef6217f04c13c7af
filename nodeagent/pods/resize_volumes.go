package pods

import v1 "k8s.io/api/core/v1"

// MemoryVolumeSize returns the sizeLimit in bytes of a memory-backed emptyDir, which a resize can change. It returns 0
// for any other volume, and for one without a limit.
func MemoryVolumeSize(v *v1.Volume) int64 {
	if v.EmptyDir == nil || v.EmptyDir.Medium != v1.StorageMediumMemory || v.EmptyDir.SizeLimit == nil {
		return 0
	}
	return v.EmptyDir.SizeLimit.Value()
}

// VolumeKey returns a volume's key in Input.Refusals, which differs from all container names.
func VolumeKey(name string) string { return "volume/" + name }

// ResizedVolume is a memory-backed volume whose size differs from the one that the pod was granted.
type ResizedVolume struct {
	Name       string
	Have, Want int64 // bytes
}

// ResizingVolumes returns the volumes that do not have the size in the pod's spec yet.
func (o Observed) ResizingVolumes(pod *v1.Pod) []ResizedVolume {
	var out []ResizedVolume
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		have, known := o.VolumeSizes[v.Name]
		if want := MemoryVolumeSize(v); known && want > 0 && want != have {
			out = append(out, ResizedVolume{Name: v.Name, Have: have, Want: want})
		}
	}
	return out
}
