package restore

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestRestore_NewVolumeGetsOnlyAFeasibleAttributesClass(t *testing.T) {
	claim := strings.Replace(boundClaim, "volumeName: pv1", "volumeName: pv1, volumeAttributesClassName: fast", 1)
	for name, c := range map[string]struct {
		driver  string
		outcome sitebackup.Outcome // It is empty for the restore of a snapshot.
		want    string
	}{
		"empty local volume":  {driver: disks.Driver},
		"empty Ceph volume":   {driver: cephapi.Driver},
		"another driver":      {driver: "csi.example.com", want: "fast"},
		"filled from a set":   {driver: disks.Driver, outcome: sitebackup.Saved},
		"missing in the set":  {driver: disks.Driver, outcome: sitebackup.Failed},
		"left out of the set": {driver: disks.Driver, outcome: sitebackup.Excluded},
	} {
		t.Run(name, func(t *testing.T) {
			volume := strings.Replace(savedLocalVolume, "driver: "+disks.Driver, "driver: "+c.driver, 1)
			saved, live := stateOf(t, shop, claim, volume), stateOf(t, shop)
			plan := planFor(t, saved, live)
			if c.outcome != "" {
				source := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, UID: "old", VolumeResult: sitebackup.VolumeResult{Outcome: c.outcome}}
				targets, err := plan.UseBackup(sitebackup.Set{Volumes: []sitebackup.Volume{source}}, saved, live, Options{})
				must(t, err)
				for _, target := range targets {
					must(t, plan.SetRestores([]sitebackup.Restore{{Claim: target.To, Token: "new"}}, ""))
				}
			}
			created := plan.step(Ref{kindClaim, "data"}).toCreate
			if got := text(created, "spec", "volumeAttributesClassName"); got != c.want || volumeName(created) != "" {
				t.Errorf("got the class %q and the volume %q, want the class %q and no volume", got, volumeName(created), c.want)
			}
		})
	}
}

func TestPlanImport_MappedPVCGetsOnlyAFeasibleAttributesClass(t *testing.T) {
	const spec = "spec: {storageClassName: old, volumeAttributesClassName: fast}"
	attributesClass := func(driver string) *object {
		return parseObject(t, source("storage.k8s.io/v1 VolumeAttributesClass", "fast", "driverName: "+driver))
	}
	for name, c := range map[string]struct {
		oldDriver, newDriver, provisioner string // The drivers are those of the VolumeAttributesClass in each cluster.
		isFeasible                        bool
	}{
		"mapped to a local volume":  {oldDriver: "csi.example.com", provisioner: disks.Driver},
		"already infeasible":        {oldDriver: cephapi.Driver, provisioner: cephapi.Driver},
		"mapped to another driver":  {oldDriver: "csi.example.com", provisioner: "csi.example.org"},
		"mapped to the same driver": {oldDriver: "csi.example.com", provisioner: "csi.example.com", isFeasible: true},
		"this cluster has a class":  {oldDriver: "csi.example.com", newDriver: "csi.example.org", provisioner: "csi.example.org", isFeasible: true},
	} {
		t.Run(name, func(t *testing.T) {
			class := attributesClass(c.oldDriver)
			p := &importPlanner{old: oldCluster{}, plan: &ImportPlan{}}
			p.old.in("").objects[refOf(class)] = class
			if c.newDriver != "" {
				p.own = map[objectKey]*object{{Ref: refOf(class)}: attributesClass(c.newDriver)}
			}
			p.StorageClasses = map[string]string{"old": "new"}
			p.classes = map[string]*object{"new": {Object: map[string]any{"provisioner": c.provisioner}}}

			claim := &Step{saved: parseObject(t, source("v1 PersistentVolumeClaim", "data", spec))}
			p.convertClaim(claim)
			if keeps := text(claim.saved, "spec", "volumeAttributesClassName") == "fast"; keeps != c.isFeasible {
				t.Errorf("got %v, want it to keep the class: %t", section(claim.saved, "spec"), c.isFeasible)
			}
			set := &Step{saved: parseObject(t, source("apps/v1 StatefulSet", "db", "spec: {volumeClaimTemplates: [{"+spec+"}]}"))}
			deployment := &Step{saved: parseObject(t, source("apps/v1 Deployment", "web",
				"spec: {template: {spec: {volumes: [{ephemeral: {volumeClaimTemplate: {"+spec+"}}}]}}}"))}
			p.warnOfTemplateAttributes(set)
			p.warnOfTemplateAttributes(deployment)
			for _, step := range []*Step{claim, set, deployment} {
				if warns := strings.Contains(step.Warning, "VolumeAttributesClass fast"); warns == c.isFeasible {
					t.Errorf("%s: got the warning %q, want one only for an infeasible class", step.saved.GetKind(), step.Warning)
				}
			}
		})
	}
}
