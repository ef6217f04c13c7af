package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/records"
)

// reporter derives the status, the warnings and the metrics from the local store.
type reporter struct {
	runs     Runs
	settings settings
}

func (r reporter) status() (sitebackup.Status, error) {
	destination := r.settings.destination()
	state, _, err := r.runs.stateAt(destination)
	if err != nil {
		return sitebackup.Status{}, err
	}
	volumes, err := sortedRecords[sitebackup.VolumeStatus](r.runs.Records, sitebackup.VolumesPrefix)
	if err != nil {
		return sitebackup.Status{}, err
	}
	restores, err := sortedRecords[sitebackup.Restore](r.runs.Records, sitebackup.RestoresPrefix)
	if err != nil {
		return sitebackup.Status{}, err
	}
	state.Describes, state.KeepForRollback = "", nil
	if destination != sitebackup.OnSite {
		state.Copies = nil
	}
	for i, v := range volumes {
		volumes[i] = v.At(destination)
	}
	for _, v := range volumes {
		if v.Reason == lacksDataReason && !slices.ContainsFunc(restores, func(started sitebackup.Restore) bool { return started.Claim == v.Claim }) {
			restores = append(restores, sitebackup.Restore{Claim: v.Claim, Set: v.LastGoodSet, Phase: sitebackup.PhaseWaiting, Error: "The restore has not started. " + restoreAdvice(v)})
		}
	}
	return sitebackup.Status{Destination: destination, NextBackup: newSchedule(r.settings.current()).next(state), State: state, Volumes: volumes, Restores: restores}, nil
}

// isInUse is false for a site that has no destination, no volumes and no sets.
func isInUse(s sitebackup.Status) bool {
	return s.Destination != sitebackup.OnSite || len(s.Volumes) > 0 || len(s.Copies) > 0
}

func restoreAdvice(v sitebackup.VolumeStatus) string {
	command := fmt.Sprintf("`controld backup restore %s -n %s --pvc %s`", cmp.Or(v.LastGoodSet, "SET"), v.Namespace, v.Name)
	if v.LastGoodSet == "" {
		command += " with a set from `controld backup list` that has its data"
	}
	return "Run " + command + ", or delete the PVC."
}

func sortedRecords[T any](s records.Store, prefix string) ([]T, error) {
	byKey, err := records.List[T](s, prefix)
	values := []T{}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		values = append(values, byKey[key])
	}
	return values, err
}

func (r reporter) warnings() (warnings []health.Warning) {
	s, err := r.status()
	if err != nil {
		return health.FromMessages(health.BackupFailing, "", "cannot read the state of the backups: "+err.Error())
	}
	plan := newSchedule(r.settings.current())
	s.Backup, s.Verify = withoutRepairedCopy(s.Backup, s.Verify), withoutRepairedCopy(s.Verify, s.Backup)
	needsCopy := func(v sitebackup.VolumeStatus) bool { return !v.BoundSince.IsZero() }
	if s.Destination == sitebackup.OnSite && !slices.ContainsFunc(s.Volumes, needsCopy) { // No run will replace the last results.
		s.Backup, s.Verify, s.TestRestores = nil, nil, nil
	}
	warnings = slices.Concat(
		health.FromMessages(health.BackupFailing, "", runProblem("backup", s.Backup, s.BackupScheduleFrom, plan.backupInterval)),
		health.FromMessages(health.BackupNotVerified, "", runProblem("verification", s.Verify, s.VerifyScheduleFrom, plan.verifyInterval)),
		unprotectedWarnings(s.Volumes),
		testRestoreWarnings(s.TestRestores),
	)
	if s.Owner != "" && s.Owner != r.runs.cluster() {
		warnings = append(warnings, health.New(health.BackupFailing, "", "backups are stopped, because the destination belongs to another cluster ID").WithSubject("owner").
			WithNextStep("After a restore on the same peers, this ends by itself once the destination is reachable. If this cluster replaces the other, as after a restore on new hosts, run `controld backup init --recovery-key FILE --take-over`."))
	}
	if len(s.DamagedSets) > 0 {
		warnings = append(warnings, health.New(health.BackupDamaged, "", shorten("these backup sets are damaged: "+strings.Join(s.DamagedSets, ", "))))
	}
	if s.RecoveryKeyOutdated {
		warnings = append(warnings, health.New(health.BackupRecoveryKeyOutdated, "", "restic cannot open the backups with the current recovery key"))
	}
	for _, v := range s.Volumes {
		if v.Reason == lacksDataReason {
			warnings = append(warnings, health.Newf(health.BackupVolumeLeftOut, "", "volume %s: %s", v.Key(), v.Reason).WithSubject(v.Key()).WithNextStep(restoreAdvice(v)))
		} else if v.Outcome == sitebackup.Failed || v.Outcome == sitebackup.Unsupported {
			warnings = append(warnings, health.Newf(health.BackupVolumeLeftOut, "", "volume %s is missing from the last backup: %s", v.Key(), v.Reason).WithSubject(v.Key()))
		}
	}
	return warnings
}

func runProblem(noun string, last *sitebackup.Run, from time.Time, interval time.Duration) string {
	switch {
	case last != nil && last.Phase == sitebackup.PhaseFailed:
		return "the last " + noun + " failed: " + last.Error
	case isLate(from, interval, time.Now()):
		return "no " + noun + " has finished since " + from.Format(time.RFC3339)
	case last == nil:
		return ""
	}
	for _, problem := range last.Problems {
		if slices.ContainsFunc(runProblemPrefixes, func(prefix string) bool { return strings.HasPrefix(problem, prefix) }) {
			return problem
		}
	}
	return ""
}
