package operation

import (
	"fmt"
	"slices"
)

// Kind identifies a type of operation. The values are stored, and appear in JSON output.
type Kind string

// The kinds of operations.
const (
	Upgrade         Kind = "upgrade"
	MinorUpgrade    Kind = "minor-upgrade"
	Hardening       Kind = "hardening"
	NetworkChange   Kind = "network-change"
	Readdress       Kind = "readdress"
	PeerPower       Kind = "peer-power"
	EnableFencing   Kind = "enable-fencing"
	ScaleDown       Kind = "scale-down"
	KeyRotation     Kind = "key-rotation"
	CARotation      Kind = "ca-rotation"
	Backup          Kind = "backup"
	BackupVerify    Kind = "backup-verify"
	VolumeRestore   Kind = "volume-restore"
	Poweroff        Kind = "poweroff"
	StorageChange   Kind = "storage-change"
	Reconfigure     Kind = "reconfigure"
	HostReplacement Kind = "host-replacement"
)

// Rule says how one kind of operation depends on the others. Each feature decides what a second request of its own kind means.
type Rule struct {
	Kind Kind
	// Title is a noun phrase for messages, and Details is the command that shows the operation's state.
	Title, Details string
	// RefusedDuring lists the operations that refuse this one while they are Running.
	RefusedDuring []Kind
	// RefusedUntilDone lists the operations that refuse this one in every state.
	RefusedUntilDone []Kind
	// WaitsFor lists the operations that suspend this one in every state.
	WaitsFor []Kind
	// WithoutQuorum lets the operation start when the cluster has no quorum.
	WithoutQuorum bool
	// IgnoresUnreadable lets the operation start when the state of another one cannot be read, because it may be the remedy.
	IgnoresUnreadable bool
}

// Table has a rule for every kind. Operations that restart peers exclude each other. Those that the previous version may
// not support are also refused while an upgrade is stopped, because it may still be rolled back.
var Table = []Rule{
	{
		Kind: Upgrade, Title: "an upgrade", Details: "controld upgrade status",
		RefusedDuring: []Kind{Hardening, NetworkChange, Readdress, PeerPower, MinorUpgrade, StorageChange, Reconfigure},
		WaitsFor:      []Kind{Poweroff}, IgnoresUnreadable: true,
	},
	{
		Kind: Hardening, Title: "a change of the security settings", Details: "controld status",
		RefusedDuring: []Kind{NetworkChange, Readdress, PeerPower, Poweroff, MinorUpgrade, Reconfigure}, RefusedUntilDone: []Kind{Upgrade},
	},
	{
		Kind: NetworkChange, Title: "a network change", Details: "controld networks",
		RefusedDuring: []Kind{Hardening, Readdress, PeerPower, Poweroff, MinorUpgrade, Reconfigure}, RefusedUntilDone: []Kind{Upgrade},
	},
	{
		Kind: Readdress, Title: "an address change", Details: "controld readdress",
		RefusedDuring: []Kind{Upgrade, Hardening, NetworkChange, PeerPower, MinorUpgrade, StorageChange},
		WithoutQuorum: true, IgnoresUnreadable: true,
	},
	{
		Kind: PeerPower, Title: "a power-off or power cycle of a peer or Ceph host", Details: "controld status",
		RefusedDuring: []Kind{Upgrade, Hardening, NetworkChange, Readdress, MinorUpgrade, StorageChange, Reconfigure},
	},
	{
		Kind: MinorUpgrade, Title: "a change of the Kubernetes version", Details: "controld status",
		RefusedDuring: []Kind{Hardening, NetworkChange, Readdress, PeerPower, Poweroff, Reconfigure}, RefusedUntilDone: []Kind{Upgrade},
	},
	{
		Kind: Reconfigure, Title: "a restart of the peers for new settings", Details: "controld status",
		RefusedDuring: []Kind{Upgrade, Hardening, NetworkChange, Readdress, PeerPower, Poweroff, MinorUpgrade},
	},
	{Kind: EnableFencing, Title: "the activation of fencing", Details: "controld fencing status", RefusedUntilDone: []Kind{Upgrade}},
	{Kind: ScaleDown, Title: "a scale-down by the autoscaler", Details: "controld status", WaitsFor: []Kind{Upgrade, Poweroff}},
	{Kind: KeyRotation, Title: "a rotation of the encryption key", Details: "controld encryption status"},
	{Kind: CARotation, Title: "a CA rotation", Details: "controld certificates"},
	{Kind: Backup, Title: "a backup", Details: "controld backup status", RefusedDuring: []Kind{Upgrade, Readdress, Poweroff, BackupVerify}},
	{Kind: BackupVerify, Title: "a verification of the backups", Details: "controld backup status", RefusedDuring: []Kind{Poweroff, Backup}},
	{Kind: VolumeRestore, Title: "a restore of volumes", Details: "controld backup status"},
	{
		Kind: StorageChange, Title: "a change of Ceph's hosts or disks", Details: "controld status",
		RefusedDuring: []Kind{Readdress, PeerPower, Poweroff}, RefusedUntilDone: []Kind{Upgrade},
	},
	{
		// During these, a host that is not lost can be silent.
		Kind: HostReplacement, Title: "the replacement of a lost host", Details: "controld status",
		RefusedDuring: []Kind{Upgrade, Readdress, PeerPower, Poweroff},
	},
	{Kind: Poweroff, Title: "a power-off of the site", Details: "controld status", WithoutQuorum: true},
}

// Rule returns the kind's row of Table. A kind of a later release has no conflicts.
func (k Kind) Rule() Rule {
	if i := slices.IndexFunc(Table, func(r Rule) bool { return r.Kind == k }); i >= 0 {
		return Table[i]
	}
	return Rule{Kind: k, Title: "the operation " + string(k), Details: "controld status"}
}

// RefusedBy returns all kinds that can refuse this one.
func (r Rule) RefusedBy() []Kind { return slices.Concat(r.RefusedUntilDone, r.RefusedDuring) }

// Conflict returns an error with the next step if one of the unfinished operations refuses a new one of the given kind.
func Conflict(kind Kind, unfinished []Status) error {
	rule := kind.Rule()
	for _, other := range unfinished {
		if slices.Contains(rule.RefusedUntilDone, other.Kind) || other.State == Running && slices.Contains(rule.RefusedDuring, other.Kind) {
			return other.refusal()
		}
	}
	return nil
}

func (s Status) refusal() error {
	next := fmt.Sprintf("try again when it has finished (see `%s`)", s.Kind.Rule().Details)
	if s.Cancel != "" {
		next += ", or cancel it with `" + s.Cancel + "`"
	}
	return fmt.Errorf("%s is under way (%s): %s", s.Kind.Rule().Title, s.Progress, next)
}
