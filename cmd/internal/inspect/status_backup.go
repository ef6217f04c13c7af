package inspect

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// printBackup prints the age of the last complete set, and the volumes whose last good backup is the oldest.
func printBackup(out io.Writer, s *sitebackup.Status, now time.Time) {
	const maxVolumes = 10
	if s == nil {
		return
	}
	fmt.Fprintf(out, "last complete backup (%s): %s; last verified: %s\n", health.Printable(s.Destination), backupAge(s.LastGood, now), backupAge(s.LastVerified, now))
	volumes := slices.SortedStableFunc(slices.Values(s.Volumes), func(a, b sitebackup.VolumeStatus) int { return a.LastGood.Compare(b.LastGood) })
	for _, v := range volumes[:min(len(volumes), maxVolumes)] {
		note := ""
		if v.Outcome != "" && v.Outcome != sitebackup.Saved {
			note = " (left out: " + string(v.Outcome) + ")"
		} else if v.Method == sitebackup.MethodLive {
			note = " (copied while in use)"
		}
		age := backupAge(v.LastGood, now)
		if v.LastGood.IsZero() { // A set may have an earlier PVC of this name.
			age = "not saved since the PVC was created"
			if !v.BoundSince.IsZero() && !s.NextBackup.IsZero() {
				age += "; the next backup is at " + s.NextBackup.UTC().Format("2006-01-02 15:04 UTC") + ", or run `controld backup create`"
			}
		}
		fmt.Fprintf(out, "  volume %s: %s%s\n", v.Key(), age, note)
	}
	if more := len(volumes) - maxVolumes; more > 0 {
		fmt.Fprintf(out, "  and %d more: see `controld backup status`\n", more)
	}
}

func backupAge(t, now time.Time) string {
	switch age := max(now.Sub(t), 0); {
	case t.IsZero():
		return "never"
	case age < 2*time.Hour:
		return cli.Plural(int(age.Minutes()), "minute") + " ago"
	case age < 48*time.Hour:
		return cli.Plural(int(age.Hours()), "hour") + " ago"
	default:
		return cli.Plural(int(age.Hours()/24), "day") + " ago"
	}
}
