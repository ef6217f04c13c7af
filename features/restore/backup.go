package restore

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// The notes of the PVCs that depend on an existing volume.
const (
	keepsData        = "it keeps its current data: to get the data of the backup, restore it with --pvc and --to"
	keepsUnsavedData = "it keeps its current data, which this backup lacks"
)

// giveUpClaim keeps a StatefulSet from replacing the PVC with an empty one.
const giveUpClaim = "scale its workload to zero, delete the PVC and any remaining pods"

// restoreToken is restoreclaim.Token for any object.
func restoreToken(o *object) string {
	if o == nil || refOf(o).Kind != kindClaim || text(o, "spec", "dataSourceRef", "apiGroup") != sitebackup.SourceGroup {
		return ""
	}
	return text(o, "spec", "dataSourceRef", "name")
}

// UseBackup makes the plan fill its PVCs from the set that its snapshot belongs to. The other arguments are those of
// NewPlan. The caller starts a restore of the returned targets, and passes the result to SetRestores.
func (p *Plan) UseBackup(set sitebackup.Set, saved, live *State, options Options) (targets []sitebackup.RestoreTarget, err error) {
	for _, claim := range saved.ofKind(kindClaim) {
		ref, source := refOf(claim), restoreclaim.VolumeOf(set, string(claim.GetUID()))
		if saved.objects[ref] == nil || !isIncluded(options.Include, ref) || slices.ContainsFunc(options.Exclude, ref.matches) {
			continue
		}
		hasData, step := source.Outcome == sitebackup.Saved, p.step(ref)
		if step == nil && !hasData && source.Outcome != sitebackup.Failed {
			continue
		}
		if step == nil {
			step = &Step{Ref: ref, Action: Keep, saved: claim, live: live.objects[ref]}
			p.Steps = append(p.Steps, step)
		}
		isWaiting := restoreToken(step.live) != "" && volumeName(step.live) == ""
		switch {
		case step.Action == Create && step.trashed != nil && !hasData:
		case step.Action == Create && step.trashed != nil && step.isSavedVolume:
			step.note("to get the older data of the backup instead, add --skip-trash")
		case hasData && (isWaiting || step.Action == Create && !step.bindsRetainedVolume()):
			step.volume, step.trashed, step.Warning, step.Note = nil, nil, "", "its volume is filled from the backup"
			step.noteLostAttributesClass()
			step.warnOfNewerData(saved, live)
			targets = append(targets, sitebackup.RestoreTarget{From: source.Claim, To: source.Claim})
		case hasData && step.Action != Skip:
			if step.Note = appendClause(step.Note, keepsData); restoreToken(step.live) != "" {
				step.Warning = "" // An earlier restore has replaced its volume on purpose.
			} else if step.Warning == "" && step.live != nil && step.live.GetUID() != claim.GetUID() && volumeName(step.live) != volumeName(claim) {
				step.warn("it was created after the backup, and has another volume: to replace that, %s, and repeat the restore", giveUpClaim)
			}
		case source.Outcome == sitebackup.Failed && step.Action != Skip && step.usesExistingVolume():
			step.note(keepsUnsavedData)
		case step.Action != Create, volumeName(claim) == "", volumeName(step.toCreate) != "":
		case source.Outcome == sitebackup.Excluded, source.Outcome == sitebackup.Unsupported:
			step.warn("the backup left it out as %s", source.Outcome)
		default:
			step.Warning = "the backup lacks its data, so it stays Pending: restore it from another set with --pvc"
			if err := step.setRestoreSource(restoreclaim.MissingData, ""); err != nil {
				return nil, err
			}
		}
	}
	return targets, nil
}

// WarnAboutMissingVolumes checks the PVCs that UseBackup has left unfilled because they have a volume. check returns nil
// only if it has no doubt that the volume exists. Its error says what is wrong, and what to do if the data is not lost.
func (p *Plan) WarnAboutMissingVolumes(live *State, check func(*corev1.PersistentVolume) error) {
	for _, step := range p.Steps {
		isSaved := strings.Contains(step.Note, keepsData)
		if !isSaved && !strings.Contains(step.Note, keepsUnsavedData) || step.live == nil && step.volume == nil {
			continue
		}
		again := "repeat the restore"
		if !isSaved {
			again = "restore it with --pvc from another set, since this one lacks its data"
		}
		pv := step.volume
		if step.live != nil {
			pv = live.volumes[volumeName(step.live)]
		}
		switch {
		case pv != nil:
			if err := check(pv); err != nil {
				step.Note = ""
				step.warn("%v; if the data is lost, %s, delete PersistentVolume %s with --wait=false, and %s", err, giveUpClaim, pv.Name, again)
			}
		case volumeName(step.live) == "":
			step.Note = ""
			step.warn("it has no volume, and is not filled from the backup: %s, and %s", giveUpClaim, again)
		default:
			step.Note = ""
			step.warn("its PersistentVolume %s is missing: if the data is lost, %s, and %s", volumeName(step.live), giveUpClaim, again)
		}
	}
}

func (s *Step) usesExistingVolume() bool {
	return s.volume != nil || s.live != nil && volumeName(s.live) != ""
}

// bindsRetainedVolume is false for a volume that is about to be deleted beyond the reach of this restore. It is also false
// for another volume that was found on a node or in the trash, which an interrupted restore may have left.
func (s *Step) bindsRetainedVolume() bool {
	if s.isSavedVolume {
		return true
	}
	if s.volume == nil || s.trashed != nil || s.volume.Labels["disks.tripod.dev/found"] != "" && s.volume.Name != volumeName(s.saved) {
		return false
	}
	ref := s.volume.Spec.ClaimRef
	return s.volume.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete || ref == nil || ref.UID == ""
}

// SetRestores makes the PVCs to create refer to their restores. If node is empty, the scheduler selects their nodes.
func (p *Plan) SetRestores(restores []sitebackup.Restore, node string) error {
	for _, r := range restores {
		if step := p.step(Ref{kindClaim, r.Name}); step != nil && step.Action == Create {
			if err := step.setRestoreSource(r.Token, node); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *Plan) step(ref Ref) *Step {
	if i := slices.IndexFunc(p.Steps, func(s *Step) bool { return s.Ref == ref }); i >= 0 {
		return p.Steps[i]
	}
	return nil
}

func (s *Step) setRestoreSource(token, node string) (err error) {
	claim := &corev1.PersistentVolumeClaim{}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(forCreation(s.saved).Object, claim); err != nil {
		return fmt.Errorf("decode %q: %w", s.Ref, err)
	}
	restoreclaim.SetSource(claim, token, node)
	s.toCreate.Object, err = runtime.DefaultUnstructuredConverter.ToUnstructured(claim)
	return err
}

// ClaimMetadata returns the labels and annotations of a saved PVC, without those that belong to its volume or its class.
func (s *State) ClaimMetadata(name string) (labels, annotations map[string]string) {
	saved := s.objects[Ref{kindClaim, name}]
	if saved == nil {
		return nil, nil
	}
	claim := manifest(saved)
	annotations = claim.GetAnnotations()
	delete(annotations, corev1.BetaStorageClassAnnotation)
	return claim.GetLabels(), annotations
}
