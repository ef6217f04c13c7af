package restore

import (
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const earlierRestore = "dataSourceRef: {apiGroup: backup.tripod.dev, kind: VolumeRestore, name: earlier}"

func TestUseBackup_DecidesForEachPVC(t *testing.T) {
	withSpec := func(spec string) string { return strings.Replace(boundClaim, "volumeName: pv1", spec, 1) }
	savedClaim := withSpec("volumeName: pv1, " + earlierRestore)
	for name, c := range map[string]struct {
		outcome              sitebackup.Outcome
		live, exclude        []string
		filled, warns        bool
		token, volume, notes string
	}{
		"deleted":              {outcome: sitebackup.Saved, filled: true, token: "new"},
		"volume being deleted": {outcome: sitebackup.Saved, live: []string{volumeFor("data", "Delete")}, filled: true, token: "new"},
		"volume reused":        {outcome: sitebackup.Saved, live: []string{volumeFor("other", "Retain")}, filled: true, token: "new"},
		"volume retained":      {outcome: sitebackup.Saved, live: []string{volumeFor("data", "Retain")}, volume: "pv1", notes: "--pvc"},
		"unchanged":            {outcome: sitebackup.Saved, live: []string{savedClaim}, notes: "--pvc"},
		"restore unfinished":   {outcome: sitebackup.Saved, live: []string{withSpec(earlierRestore)}, filled: true},
		"restore finished":     {outcome: sitebackup.Saved, live: []string{withSpec("volumeName: pv2, " + earlierRestore)}, notes: "--pvc"},
		"left out by flag":     {outcome: sitebackup.Saved, exclude: []string{kindClaim}},
		"opted out":            {outcome: sitebackup.Excluded, warns: true},
		"backup failed":        {outcome: sitebackup.Failed, warns: true, token: restoreclaim.MissingData},
	} {
		t.Run(name, func(t *testing.T) {
			saved, live, options := stateOf(t, shop, savedClaim, volumeFor("data", "Delete")), stateOf(t, append(c.live, shop)...), Options{Exclude: c.exclude}
			plan, err := NewPlan(saved, live, options)
			if err != nil {
				t.Fatal(err)
			}
			source := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, UID: "old", VolumeResult: sitebackup.VolumeResult{Outcome: c.outcome}}
			targets, err := plan.UseBackup(sitebackup.Set{Volumes: []sitebackup.Volume{source}}, saved, live, options)
			if err == nil && len(targets) > 0 {
				err = plan.SetRestores([]sitebackup.Restore{{Claim: targets[0].To, Token: "new"}}, "")
			}
			if err != nil || c.filled != (len(targets) == 1) {
				t.Fatalf("got %v, %v, want filled=%v", targets, err, c.filled)
			}
			step := plan.Steps[0]
			if c.warns != (step.Warning != "") || !strings.Contains(step.Note, c.notes) {
				t.Errorf("got warning %q and note %q, want %+v", step.Warning, step.Note, c)
			}
			if restoreToken(step.toCreate) != c.token || step.toCreate != nil && volumeName(step.toCreate) != c.volume || (step.volume != nil) != (c.volume != "") {
				t.Errorf("got %v, want token %q and volume %q", step.toCreate, c.token, c.volume)
			}
		})
	}
}

// A PVC that depends on its old volume gets a warning unless that volume is known to exist, whatever the set has of it.
func TestUseBackup_WarnsAboutMissingVolume(t *testing.T) {
	for name, c := range map[string]struct {
		outcome sitebackup.Outcome
		live    []string
		advice  string
	}{
		"saved, unchanged":      {outcome: sitebackup.Saved, live: []string{boundClaim, volumeFor("data", "Delete")}, advice: "repeat the restore"},
		"saved, PVC deleted":    {outcome: sitebackup.Saved, live: []string{volumeFor("data", "Retain")}, advice: "repeat the restore"},
		"failed, unchanged":     {outcome: sitebackup.Failed, live: []string{boundClaim, volumeFor("data", "Delete")}, advice: "another set"},
		"failed, PVC deleted":   {outcome: sitebackup.Failed, live: []string{volumeFor("data", "Retain")}, advice: "another set"},
		"failed, being deleted": {outcome: sitebackup.Failed, live: []string{volumeFor("data", "Delete")}, advice: "another set"},
	} {
		for _, fault := range []error{nil, errors.New("its node is gone")} {
			saved, live := stateOf(t, shop, boundClaim, volumeFor("data", "Delete")), stateOf(t, append(c.live, shop)...)
			plan, err := NewPlan(saved, live, Options{})
			if err != nil {
				t.Fatal(err)
			}
			set := sitebackup.Set{Volumes: []sitebackup.Volume{{UID: "old", VolumeResult: sitebackup.VolumeResult{Outcome: c.outcome}}}}
			if _, err := plan.UseBackup(set, saved, live, Options{}); err != nil {
				t.Fatal(err)
			}
			plan.WarnAboutMissingVolumes(live, func(*corev1.PersistentVolume) error { return fault })
			step := plan.step(Ref{kindClaim, "data"})
			if step == nil {
				t.Fatalf("%s: the plan has no step for the PVC", name)
			}
			if isMissing := fault != nil; strings.Contains(step.Warning, c.advice) != isMissing || (step.Note == "") != isMissing {
				t.Errorf("%s, %v: got warning %q and note %q", name, fault, step.Warning, step.Note)
			}
		}
	}
}

func TestClaimMetadata_OmitsTheVolumeAndTheClass(t *testing.T) {
	saved := stateOf(t, shop, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, labels: {tier: gold}, annotations: {
		tripod.dev/application: shop, volume.kubernetes.io/selected-node: a, volume.beta.kubernetes.io/storage-class: old}}}`)
	labels, annotations := saved.ClaimMetadata("data")
	if len(labels) != 1 || labels["tier"] != "gold" || len(annotations) != 1 || annotations["tripod.dev/application"] != "shop" {
		t.Errorf("got the labels %v and the annotations %v, want only the tier and the application", labels, annotations)
	}
}
