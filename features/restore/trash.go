package restore

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
)

// LacksVolumesOf reports whether a saved PVC is missing from this live state, or has lost its volume.
func (s *State) LacksVolumesOf(saved *State) bool {
	return slices.ContainsFunc(saved.ofKind(kindClaim), func(claim *object) bool {
		live := s.objects[refOf(claim)]
		return live == nil || volumeName(claim) != "" && volumeName(live) != volumeName(claim)
	})
}

// describeDeletedVolume says where the data is of an existing PVC's earlier volume, whose PV is gone.
func (s *State) describeDeletedVolume(claim, name string) string {
	for _, v := range s.trashedVolumesOf(claim, nil) {
		if v.PersistentVolume == name || v.Name() == name {
			return fmt.Sprintf("which is in the trash: to return to it, scale the PVC's workload to zero, delete the PVC, and run "+
				"`controld volume undelete %s -n %s --volume %s`", claim, s.namespace, v.Name())
		}
	}
	if s.trash == nil || len(s.trash.Unread) > 0 {
		return "which was deleted: `controld volume trash` shows whether its data still exists"
	}
	return "which does not exist any more"
}

// UseTrash lets a plan take volumes from the trash. The listing must be newer than this live state, so that a volume
// whose PV is gone is in it.
func (s *State) UseTrash(listing trashapi.Listing) { s.trash = &listing }

// trashedVolumesOf returns the volumes in the trash that a PVC of the given name has had. That of the saved PV, which may be
// nil, comes first, and then the newest.
func (s *State) trashedVolumesOf(claim string, saved *corev1.PersistentVolume) (found []trashapi.Volume) {
	if s.trash == nil {
		return nil
	}
	for _, v := range slices.Backward(s.trash.Volumes) {
		switch {
		case v.Claim != s.namespace+"/"+claim:
		case isVolumeOf(v, saved):
			found = slices.Insert(found, 0, v)
		default:
			found = append(found, v)
		}
	}
	return found
}

func isVolumeOf(v trashapi.Volume, pv *corev1.PersistentVolume) bool {
	return pv != nil && diskprovisioner.Location(pv) == v.Location && pv.Spec.CSI.VolumeHandle == v.Handle
}

// unreadTrashOf returns why it is not known whether a PV's volume is in the trash, or "". The PV may be nil.
func (s *State) unreadTrashOf(pv *corev1.PersistentVolume) string {
	if s.trash == nil || pv == nil {
		return ""
	}
	location := diskprovisioner.Location(pv)
	if reason := s.trash.Unread[location]; reason != "" {
		return "the trash of " + location + " cannot be read (" + reason + ")"
	}
	return ""
}

// hasWorkingTrash reports whether a PV's node, or Ceph, has answered. Its volume then outlives a deletion that has begun.
func (s *State) hasWorkingTrash(pv *corev1.PersistentVolume) bool {
	if s.trash == nil || s.unreadTrashOf(pv) != "" {
		return false
	}
	location := diskprovisioner.Location(pv)
	return location == disks.CephLocation || slices.Contains(s.trash.Nodes, location)
}

// takeFromTrash binds the PVC to the first of the volumes.
func (s *Step) takeFromTrash(volumes []trashapi.Volume, saved *corev1.PersistentVolume, namespace string) {
	v := volumes[0]
	s.trashed, s.isSavedVolume = &v, isVolumeOf(v, saved)
	if s.isSavedVolume && v.PersistentVolume == "" { // The disk was too full for the record.
		v.Binding = diskprovisioner.BindingOf(saved)
	}
	s.volume = diskprovisioner.UndeletedPV(v.Location, v.TrashedVolume, namespace, s.Name)
	s.Note = "its volume comes out of the trash, with the data as it was deleted at " + v.Deleted.UTC().Format("2006-01-02 15:04:05Z")
	section(s.toCreate, "spec")["volumeName"] = s.volume.Name
	if !s.isSavedVolume && saved != nil {
		s.warn("its volume in the snapshot, %s, is no longer available, so it gets the deleted volume %s", saved.Name, v.Name())
	}
	s.warnOfTrashedVolumes(volumes[1:])
}

func (s *Step) warnOfTrashedVolumes(volumes []trashapi.Volume) {
	for _, v := range volumes {
		s.warn("volume %s in the trash also belonged to this PVC: if it has the data that you need, see `controld volume undelete --help`", v.Name())
	}
}

// warnOfNewerData names the data that a PVC does not get when it is filled from a backup.
func (s *Step) warnOfNewerData(saved, live *State) {
	was := saved.volumes[volumeName(s.saved)]
	s.warnOfTrashedVolumes(live.trashedVolumesOf(s.Name, was))
	if reason := live.unreadTrashOf(was); reason != "" {
		s.warn("its deleted volume may have newer data, but %s", reason)
	}
}

// undelete creates the PV of a step's volume from the trash.
func (c *Cluster) undelete(ctx context.Context, step *Step) error {
	_, err := c.Undelete(ctx, trashapi.UndeleteRequest{Volume: *step.trashed, Namespace: step.saved.GetNamespace(), Claim: step.Name})
	return err
}
