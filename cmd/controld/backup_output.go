package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

func formatBackupSize(bytes int64) string {
	if bytes < 1<<30 {
		return cli.Mebibytes(bytes)
	}
	return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
}

func formatBackupAge(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return duration.HumanDuration(max(time.Since(t), 0)) + " ago"
}

func formatBackupProgress(p sitebackup.Progress) string {
	text := health.Printable(p.Step)
	if p.Bytes > 0 || p.TotalBytes > 0 {
		text += ", " + formatBackupSize(p.Bytes)
	}
	if p.TotalBytes > 0 {
		text += " of " + formatBackupSize(p.TotalBytes)
	}
	if p.SecondsLeft > 0 {
		text += ", about " + duration.HumanDuration(time.Duration(p.SecondsLeft)*time.Second) + " left"
	}
	return strings.TrimPrefix(text, ", ")
}

// printBackupRow removes control characters, because a cell can hold the output of a pod's hook.
func printBackupRow(w io.Writer, cells ...string) {
	for i, cell := range cells {
		cells[i] = health.Printable(cell)
	}
	fmt.Fprintln(w, strings.Join(cells, "\t"))
}

// formatBackupKind names what decides the retention of a set.
func formatBackupKind(s sitebackup.SetInfo) string {
	switch {
	case s.Pinned:
		return "pinned"
	case s.Inherited:
		return "inherited"
	case s.Format == 0:
		return "-"
	case s.Scheduled:
		return "scheduled"
	}
	return "manual"
}

func printBackupSets(w io.Writer, sets []sitebackup.SetInfo) error {
	if len(sets) == 0 {
		return cli.Text("The destination has no backup sets.\n")(w)
	}
	t := cli.NewTable(w, "SET", "STATE", "STARTED", "VOLUMES", "SIZE", "ADDED", "VERIFIED", "KIND")
	for _, s := range sets {
		if s.Format == 0 {
			printBackupRow(t, s.ID, string(s.State), "-", "-", "-", "-", "-", formatBackupKind(s))
			continue
		}
		verified := formatBackupAge(s.Verified)
		if s.State == sitebackup.Damaged {
			verified = "failed"
		}
		saved, size, added := 0, s.Site.Bytes, s.Site.AddedBytes
		for _, v := range s.Volumes {
			if v.Outcome == sitebackup.Saved {
				saved, size, added = saved+1, size+v.Data.Bytes, added+v.Data.AddedBytes
			}
		}
		printBackupRow(t, s.ID, string(s.State), formatBackupAge(s.Started), fmt.Sprintf("%d of %d", saved, len(s.Volumes)),
			formatBackupSize(size), formatBackupSize(added), verified, formatBackupKind(s))
	}
	return t.Flush()
}

func printBackupSet(w io.Writer, s sitebackup.SetInfo) error {
	if err := printBackupSets(w, []sitebackup.SetInfo{s}); err != nil {
		return err
	}
	t := cli.NewTable(w)
	if len(s.Volumes) > 0 {
		fmt.Fprintln(t, "\nPVC\tOUTCOME\tMETHOD\tSIZE\tPAUSE\tREASON")
	}
	for _, v := range s.Volumes {
		method, size, pause := "-", "-", "-"
		if v.Outcome == sitebackup.Saved {
			method, size, pause = string(v.Method), formatBackupSize(v.Data.Bytes), fmt.Sprintf("%.2fs", v.PauseSeconds)
		}
		outcome := string(v.Outcome)
		if v.Outcome == sitebackup.Saved && s.Damage[v.Data.Repository] != "" {
			outcome, v.Reason = "damaged", "see "+v.Data.Repository+" below"
		}
		printBackupRow(t, v.Key(), outcome, method, size, pause, v.Reason)
	}
	if s.WithoutSupply {
		printBackupRow(t, "The set leaves out the supply, which every peer has.")
	}
	for _, name := range s.MissingSupply {
		printBackupRow(t, "The supply item "+name+" is missing.")
	}
	for _, host := range slices.Sorted(maps.Keys(s.MissingHosts)) {
		printBackupRow(t, "Configuration files of "+host+" are missing: "+s.MissingHosts[host])
	}
	for _, name := range slices.Sorted(maps.Keys(s.Damage)) {
		printBackupRow(t, name+" is damaged: "+s.Damage[name])
	}
	return t.Flush()
}

func printBackupStatus(w io.Writer, s sitebackup.Status) error {
	t := cli.NewTable(w)
	printBackupRow(t, "destination", cmp.Or(s.Destination, "none (see `controld backup --help`)"))
	for _, c := range s.Copies {
		printBackupRow(t, "  copy on "+c.Host, cmp.Or(c.Error, fmt.Sprintf("%s of at most %s, newest set %s",
			formatBackupSize(c.Bytes), formatBackupSize(c.LimitBytes), cmp.Or(c.NewestSet, "none"))))
	}
	if !s.NextBackup.IsZero() {
		printBackupRow(t, "next backup", s.NextBackup.UTC().Format("2006-01-02 15:04 UTC"))
	}
	if s.LastGoodSet == "" {
		printBackupRow(t, "last good set", "none")
	} else {
		printBackupRow(t, "last good set", s.LastGoodSet+", "+formatBackupAge(s.LastGood))
	}
	printBackupRow(t, "last verified", formatBackupAge(s.LastVerified))
	printBackupRun(t, "backup", s.Backup)
	printBackupRun(t, "verification", s.Verify)
	for _, test := range s.TestRestores {
		printBackupRow(t, "test restore", formatBackupAge(test.Time)+": "+test.String())
	}
	if len(s.DamagedSets) > 0 {
		printBackupRow(t, "damaged sets", strings.Join(s.DamagedSets, ", "))
	}
	if s.InheritedSets > 0 {
		printBackupRow(t, "inherited sets", fmt.Sprintf("%d, kept without a time limit: %s", s.InheritedSets, sitebackup.TakeOverAdvice))
	}
	if s.RecoveryKeyOutdated {
		printBackupRow(t, "recovery key", "outdated: run `controld backup init --recovery-key FILE` with the current key")
	}
	if len(s.Volumes) > 0 {
		fmt.Fprintln(t, "\nPVC\tLAST GOOD BACKUP\tLAST OUTCOME\tMETHOD\tREASON")
	}
	for _, v := range s.Volumes {
		printBackupRow(t, v.Key(), formatBackupAge(v.LastGood), string(cmp.Or(v.Outcome, "-")), string(cmp.Or(v.Method, "-")), cmp.Or(v.Reason, v.Unprotected))
	}
	if len(s.Restores) > 0 {
		fmt.Fprintln(t, "\nRESTORE OF PVC\tSET\tPHASE\tPROGRESS\tERROR")
	}
	for _, r := range s.Restores {
		if r.Phase == sitebackup.PhaseRunning && r.Error != "" {
			r.Error = "in the previous attempt: " + strings.TrimSuffix(r.Error, "; retrying")
		}
		printBackupRow(t, r.Key(), cmp.Or(r.Set, "-"), string(r.Phase), cmp.Or(formatBackupProgress(r.Progress), "-"), r.Error)
	}
	return t.Flush()
}

func printBackupRun(w io.Writer, kind string, run *sitebackup.Run) {
	if run == nil {
		return
	}
	result := string(run.Phase)
	if run.Phase == sitebackup.PhaseSucceeded && len(run.Problems) > 0 {
		result = "finished with " + cli.Plural(len(run.Problems), "problem")
	}
	text, detail := fmt.Sprintf("%s, started %s", result, formatBackupAge(run.Started)), run.Error
	if run.Phase == sitebackup.PhaseRunning {
		detail = formatBackupProgress(run.Progress)
	}
	printBackupRow(w, kind, strings.TrimSuffix(text+": "+detail, ": "))
	for _, problem := range run.Problems {
		printBackupRow(w, "  problem", problem)
	}
}
