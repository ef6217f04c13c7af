package restore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const savedLocalVolume = `{apiVersion: v1, kind: PersistentVolume, metadata: {name: pv1}, spec: {persistentVolumeReclaimPolicy: Delete,
  claimRef: {namespace: shop, name: data, uid: old}, csi: {driver: disks.tripod.dev, volumeHandle: default/pv1},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disks.tripod.dev/node, operator: In, values: [a]}]}]}}}}`

func trashedVolume(node, name, claim string) trashapi.Volume {
	return trashapi.Volume{Location: node, TrashedVolume: disks.TrashedVolume{
		Handle: "default/" + name, Size: 1 << 30, FSType: "ext4", Deleted: time.Unix(1e9, 0), Binding: disks.Binding{PersistentVolume: name, Claim: claim},
	}}
}

// A deleted PVC gets its own volume while that exists, and otherwise the backup's data. It never starts empty while the trash
// may have a volume of it, never gets the volume of another PVC, and each volume of it that stays in the trash is named.
func TestProperty_RestorePrefersTheTrash(t *testing.T) {
	own, otherNode, successor := trashedVolume("a", "pv1", "shop/data"), trashedVolume("b", "pv1", "shop/data"), trashedVolume("a", "pv2", "shop/data")
	foreign := []trashapi.Volume{trashedVolume("a", "pv3", "shop/logs"), trashedVolume("a", "pv4", "lab/data")}
	property.Check(t, 300, func(rt *rapid.T) {
		listing := trashapi.Listing{Nodes: []string{"a", "b"}, Unread: map[string]string{}}
		listing.Volumes = rapid.SliceOfDistinct(rapid.SampledFrom(append([]trashapi.Volume{own, otherNode, successor}, foreign...)), trashapi.Volume.ID).Draw(rt, "trash")
		isUnread := rapid.Bool().Draw(rt, "the node is down")
		if isUnread {
			listing.Unread["a"] = "the node is not ready"
			listing.Volumes = slices.DeleteFunc(listing.Volumes, func(v trashapi.Volume) bool { return v.Location == "a" })
		}
		candidates := slices.DeleteFunc(slices.Clone(listing.Volumes), func(v trashapi.Volume) bool { return v.Claim != "shop/data" })
		hasOwn := slices.ContainsFunc(candidates, func(v trashapi.Volume) bool { return v.ID() == own.ID() })

		saved, live := stateOf(t, shop, boundClaim, savedLocalVolume), stateOf(t, shop)
		live.UseTrash(listing)
		plan, err := NewPlan(saved, live, Options{})
		if err != nil {
			rt.Fatal(err)
		}
		var targets []sitebackup.RestoreTarget
		outcome := rapid.SampledFrom([]sitebackup.Outcome{"", sitebackup.Saved, sitebackup.Failed, sitebackup.Excluded}).Draw(rt, "backup")
		if outcome != "" {
			set := sitebackup.Set{Volumes: []sitebackup.Volume{{UID: "old", VolumeResult: sitebackup.VolumeResult{Outcome: outcome}}}}
			if targets, err = plan.UseBackup(set, saved, live, Options{}); err != nil {
				rt.Fatal(err)
			}
		}
		step := plan.step(Ref{kindClaim, "data"})
		isFilled, isEmpty := len(targets) > 0, len(targets) == 0 && volumeName(step.toCreate) == "" && restoreToken(step.toCreate) == ""
		switch {
		case hasOwn && (isFilled || step.trashed == nil || step.trashed.ID() != own.ID() || volumeName(step.toCreate) != "pv1"):
			rt.Fatalf("got %+v, want the PVC's own volume", step)
		case hasOwn && len(candidates) == 1 && step.Warning != "":
			rt.Fatalf("got the warning %q, want none", step.Warning)
		case !hasOwn && outcome == sitebackup.Saved && (!isFilled || step.trashed != nil):
			rt.Fatalf("got %+v, want the data of the backup", step)
		case isEmpty && (isUnread || len(candidates) > 0):
			rt.Fatalf("got an empty volume, although the trash may have data: %+v", step)
		case step.trashed != nil && step.trashed.Claim != "shop/data":
			rt.Fatalf("got the volume of %s", step.trashed.Claim)
		case isUnread && !strings.Contains(step.Warning, "cannot be read"):
			rt.Fatalf("got the warning %q, want it to name the node that is down", step.Warning)
		}
		for _, v := range candidates {
			if isTaken := step.trashed != nil && step.trashed.ID() == v.ID(); !isTaken && !strings.Contains(step.Warning, "volume "+v.Name()) {
				rt.Fatalf("got the warning %q, want it to name %s", step.Warning, v.ID())
			}
		}
	})
}

// A backup can keep a PV for hours after the deletion of its PVC. Its volume is newer than the set, unless its node is lost.
func TestUseBackup_PrefersVolumeThatWaitsForDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		listing  trashapi.Listing
		isFilled bool
	}{
		"the node answers":    {listing: trashapi.Listing{Nodes: []string{"a"}}},
		"the node is down":    {listing: trashapi.Listing{Nodes: []string{"a"}, Unread: map[string]string{"a": "not ready"}}, isFilled: true},
		"the Node is deleted": {listing: trashapi.Listing{Nodes: []string{"b"}}, isFilled: true},
	} {
		saved, live := stateOf(t, shop, boundClaim, savedLocalVolume), stateOf(t, shop, savedLocalVolume)
		live.UseTrash(c.listing)
		plan, err := NewPlan(saved, live, Options{})
		if err != nil {
			t.Fatal(err)
		}
		set := sitebackup.Set{Volumes: []sitebackup.Volume{{UID: "old", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}}}
		if targets, err := plan.UseBackup(set, saved, live, Options{}); err != nil || len(targets) > 0 != c.isFilled {
			t.Errorf("%s: got %v and %v, want the backup's data: %t", name, targets, err, c.isFilled)
		}
	}
}

// A new apply of the manifests has given the PVC an empty volume before the restore.
func TestNewPlan_SaysWhereTheEarlierVolumeIs(t *testing.T) {
	for want, listing := range map[string]trashapi.Listing{
		"controld volume undelete data -n shop --volume pv1": {Volumes: []trashapi.Volume{trashedVolume("a", "pv1", "shop/data")}},
		"controld volume trash":                              {Unread: map[string]string{"a": "not ready"}},
		"does not exist any more":                            {},
	} {
		saved, live := stateOf(t, shop, boundClaim, savedLocalVolume), stateOf(t, shop, strings.Replace(boundClaim, "pv1", "pv2", 1))
		if !live.LacksVolumesOf(saved) {
			t.Fatal("the restore would not read the trash")
		}
		live.UseTrash(listing)
		plan, err := NewPlan(saved, live, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := plan.step(Ref{kindClaim, "data"}).Warning; !strings.Contains(got, want) {
			t.Errorf("got the warning %q, want %q in it", got, want)
		}
	}
}
