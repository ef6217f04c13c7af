package inspect

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestPrintBackup_ShowsTheOldestVolumesFirst(t *testing.T) {
	now := time.Now()
	old := now.Add(-72 * time.Hour)
	var out strings.Builder
	printBackup(&out, &sitebackup.Status{Destination: "disk", State: sitebackup.State{LastGood: old}, Volumes: []sitebackup.VolumeStatus{
		{Claim: sitebackup.Claim{Namespace: "a", Name: "dump"}, Outcome: sitebackup.Saved, Method: sitebackup.MethodLive, LastGood: now.Add(-time.Minute)},
		{Claim: sitebackup.Claim{Namespace: "b", Name: "data"}, Outcome: sitebackup.Failed, LastGood: old},
		{Claim: sitebackup.Claim{Namespace: "c", Name: "restored"}},
	}}, now)
	const want = `last complete backup (disk): 3 days ago; last verified: never
  volume c/restored: not saved since the PVC was created
  volume b/data: 3 days ago (left out: failed)
  volume a/dump: 1 minute ago (copied while in use)
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
