package sitebackup

import (
	"fmt"
	"iter"
	"time"
)

// Keys in the replicated store.
const (
	StateKey        = "/tripod/backup/state"      // a State
	VolumesPrefix   = "/tripod/backup/volumes/"   // a VolumeStatus for each Claim.Key
	PasswordsPrefix = "/tripod/backup/passwords/" // a StoredPassword for each Marker.ID
	RestoresPrefix  = "/tripod/backup/restores/"  // a Restore for each Claim.Key
	HoldsPrefix     = "/tripod/backup/holds/"     // a Hold for each PVC's UID
)

// Hold keeps the data of a PVC from being deleted until a backup has saved it.
type Hold struct {
	// Cluster is the ID of the cluster in which the hold applies.
	Cluster string    `json:"cluster"`
	Since   time.Time `json:"since"`
}

// The dataSourceRef of a PVC that is restored has this group and kind, and Restore.Token as its name. No such resource
// exists, so other provisioners leave the PVC to a volume populator instead of giving it an empty volume.
const (
	SourceGroup = "backup.tripod.dev"
	SourceKind  = "VolumeRestore"
)

// StoredPassword is a copy of Marker.SealedPassword that follows CA rotations while the destination is detached.
type StoredPassword struct {
	Sealed []byte `json:"sealed"`
	// Recipients is a hash of the CAs and recovery keys for which it is sealed.
	Recipients string `json:"recipients"`
}

// Phase is the state of a Run or a Restore.
type Phase string

// The phases.
const (
	PhaseWaiting   Phase = "waiting"
	PhaseRunning   Phase = "running"
	PhaseSucceeded Phase = "succeeded"
	PhaseFailed    Phase = "failed"
	PhaseCancelled Phase = "cancelled"
)

// Run is a backup or a verification. It succeeds if it reaches its end, even with a partial or damaged set.
type Run struct {
	// ID is unique. A backup has the ID of its set.
	ID string `json:"id"`
	// Cluster is the ID of the cluster that started the run. In another cluster, the run does not count as running.
	Cluster   string    `json:"cluster"`
	Scheduled bool      `json:"scheduled,omitempty"`
	Phase     Phase     `json:"phase"`
	Started   time.Time `json:"started"`
	Finished  time.Time `json:"finished,omitzero"`
	Progress  Progress  `json:"progress,omitzero"`
	Error     string    `json:"error,omitempty"`
	// Problems describes failed volumes, damage and failed retention.
	Problems []string `json:"problems,omitempty"`
}

// State holds the current or last run of each kind.
type State struct {
	Backup       *Run      `json:"backup,omitempty"`
	Verify       *Run      `json:"verify,omitempty"`
	LastGoodSet  string    `json:"lastGoodSet,omitempty"`
	LastGood     time.Time `json:"lastGood,omitzero"`
	LastVerified time.Time `json:"lastVerified,omitzero"`
	DamagedSets  []string  `json:"damagedSets,omitempty"`
	// TestRestores has those of the last verification, and earlier ones that failed and have not passed since.
	TestRestores []TestRestore `json:"testRestores,omitempty"`
	// LastSampled is the key of the PVC that had the last turn for a test restore.
	LastSampled string `json:"lastSampled,omitempty"`
	// InheritedSets counts the sets that stay until an operator takes the destination over.
	InheritedSets int `json:"inheritedSets,omitempty"`
	// KeepForRollback has, for each set that retention keeps, the lowest backupKeep with which 0.2.0 keeps it too.
	KeepForRollback map[string]int `json:"keepForRollback,omitempty"`
	// The next scheduled runs are counted from these times. Each is zero while its schedule is off.
	BackupScheduleFrom time.Time `json:"backupScheduleFrom,omitzero"`
	VerifyScheduleFrom time.Time `json:"verifyScheduleFrom,omitzero"`
	// BackupRetry is when a partial scheduled backup is repeated. The start of any backup clears it.
	BackupRetry time.Time `json:"backupRetry,omitzero"`
	// BackupInterruptions counts the consecutive backups that a leader change has ended. Above 0, the backup is repeated.
	BackupInterruptions int `json:"backupInterruptions,omitempty"`
	// RecoveryKeyOutdated is set if restic alone cannot open the destination with the current recovery key.
	RecoveryKeyOutdated bool `json:"recoveryKeyOutdated,omitempty"`
	// Owner is the ID of the cluster that could write to the destination when a leader last read its marker.
	Owner string `json:"owner,omitempty"`
	// Copies describes the on-site backups, the primary copy first.
	Copies []CopyStatus `json:"copies,omitempty"`
	// Describes names the destination that the other fields describe. 0.2.0 leaves it empty.
	Describes string `json:"describes,omitempty"`
}

// SwitchTo forgets what is known about another destination than the given one. The schedule, the running runs and the
// hosts of the on-site backups stay.
func (s *State) SwitchTo(destination string) {
	if s.Describes != "" && s.Describes != destination {
		*s = State{
			Backup: ifRunning(s.Backup), Verify: ifRunning(s.Verify),
			BackupScheduleFrom: s.BackupScheduleFrom, VerifyScheduleFrom: s.VerifyScheduleFrom, Copies: s.Copies,
		}
	}
	s.Describes = destination
}

func ifRunning(run *Run) *Run {
	if run == nil || run.Phase != PhaseRunning {
		return nil
	}
	return run
}

// VolumeStatus describes the backups of a PVC. Outcome and Reason are from the newest set, and empty before the first.
type VolumeStatus struct {
	Claim
	UID         string    `json:"uid"`
	Outcome     Outcome   `json:"outcome,omitempty"`
	Reason      string    `json:"reason,omitempty"`
	Method      Method    `json:"method,omitempty"`
	LastGoodSet string    `json:"lastGoodSet,omitempty"`
	LastGood    time.Time `json:"lastGood,omitzero"`
	// LastElsewhere is LastGood for the sets that are not only on the volume's own host.
	LastElsewhere time.Time `json:"lastElsewhere,omitzero"`
	// BoundSince is when the PVC was first seen to need a backup. It is zero if it is unbound, ephemeral or has opted out.
	BoundSince time.Time `json:"boundSince,omitzero"`
	// Unprotected says why the volume has no recent copy on another host. It is empty while a new volume waits for its first.
	Unprotected string `json:"unprotected,omitempty"`
	// Describes names the destination that has the sets. If it is empty, that is the current one.
	Describes string `json:"describes,omitempty"`
}

// At returns what the record says about the given destination.
func (v VolumeStatus) At(destination string) VolumeStatus {
	if v.Describes != "" && v.Describes != destination {
		v = VolumeStatus{Claim: v.Claim, UID: v.UID}
	}
	v.Describes = ""
	return v
}

// Restore permits one PVC to be filled from a set, and protects the set from retention. It is deleted once the PVC is
// bound.
type Restore struct {
	Claim
	Token    string   `json:"token"`
	Set      string   `json:"set"`
	Source   Volume   `json:"source"`
	Phase    Phase    `json:"phase"`
	Progress Progress `json:"progress,omitzero"`
	Error    string   `json:"error,omitempty"`
	// SizeBytes, if set, is the size of the new volume: the operator has chosen it, or a smaller volume was too small.
	SizeBytes int64 `json:"sizeBytes,omitempty"`
	// SectorBytes, if set, is the sector size that the operator has given for a raw block volume whose set does not record it.
	SectorBytes int `json:"sectorBytes,omitempty"`
}

// Status is the output of `controld backup status`.
type Status struct {
	// Destination is OnSite if none is configured.
	Destination string `json:"destination"`
	// NextBackup is zero if no backup is scheduled.
	NextBackup time.Time `json:"nextBackup,omitzero"`
	State
	Volumes  []VolumeStatus `json:"volumes"`
	Restores []Restore      `json:"restores"`
}

// CheckUnneeded returns an error if one of the restores needs the set with the given ID.
func CheckUnneeded(set string, restores iter.Seq[Restore]) error {
	for r := range restores {
		if r.Set == set {
			return fmt.Errorf("PVC %s has yet to be restored from set %s: finish that restore, or delete the PVC", r.Key(), set)
		}
	}
	return nil
}
