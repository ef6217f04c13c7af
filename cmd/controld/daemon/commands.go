package daemon

import (
	"context"
	"io"
	"path/filepath"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	backup "github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/export"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// This file has the entry points of the commands that run outside the daemon.

// MinSupportBundleBytes is the lowest value of SupportBundleOptions.MaxBytes.
const MinSupportBundleBytes = supportbundle.MinBytes

type (
	// SupportBundleOptions are the limits and the selection of hosts for WriteSupportBundle.
	SupportBundleOptions = supportbundle.Options
	// SupportBundleResult counts what a support bundle has and lacks.
	SupportBundleResult = supportbundle.Result
)

// WriteSupportBundle writes a support bundle to w. It must run as root on a peer, whose controld may be stopped.
func WriteSupportBundle(ctx context.Context, cfg peer.Config, w io.Writer, options SupportBundleOptions) (SupportBundleResult, error) {
	return export.WriteSupportBundle(ctx, cfg, w, options)
}

// Report returns the redacted HTML page of `controld report`. If the local daemon is not running, Report makes it
// from this peer's files.
func Report(ctx context.Context, loadConfig func() (peer.Config, error), version string) ([]byte, error) {
	return export.Report(ctx, loadConfig, version)
}

// VerifySnapshot reads a whole snapshot file and reports its contents. It decrypts with the recovery key, or with this
// host's keys if recovery is nil.
func VerifySnapshot(ctx context.Context, cfg peer.Config, path string, skipHash bool, recovery age.Identity) (backup.Report, error) {
	return snapshotkeys.Verify(ctx, cfg, path, skipHash, recovery)
}

// SnapshotDecrypter returns a function that decrypts the values of a snapshot with every available key: those of this
// host, and those in the snapshot's sealed document if the recovery key or this host's CAs open it. document and recovery
// may be nil. KMS plugins are used until ctx ends.
func SnapshotDecrypter(ctx context.Context, cfg peer.Config, document []byte, recovery age.Identity) func(key string, stored []byte) ([]byte, error) {
	return snapshotkeys.Decrypter(ctx, cfg, document, recovery)
}

// PackageFields returns the control fields in which the controld package declares its APIs and settings.
func PackageFields() map[string]string { return apiserver.Support(kubeversion.Built).Fields() }

// ReadLiveState reads a copy of a peer's Raft directory, for the preview of a restore. The peer may be running.
func ReadLiveState(dir string) (*raftfsm.Offline, error) { return supportbundle.ReadRaftCopy(dir) }

// AmendRestoredState edits the state with which a restored cluster begins, so that no volume is mounted twice or deleted,
// no finished work runs again, and no pod has an address that is not confirmed. replaced is the state before the restore,
// or nil if that is lost or older than the snapshot. A failure is reported to out and does not stop the restore, which may
// be the only way to get the cluster back. The result is false after a failure.
func AmendRestoredState(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	return amend.State(ctx, restored, replaced, encryptionConfig, out)
}

// ProtectVolumes is the part of AmendRestoredState that a recovery needs too: no node mounts a volume that another node
// may still have mounted, and no volume is deleted that may have been rescued since.
func ProtectVolumes(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	return amend.ProtectVolumes(ctx, restored, replaced, encryptionConfig, out)
}

// ReportReruns tells the operator which pods, Jobs and CronJobs of a snapshot have work that may have been done since.
//
// Deprecated: AmendRestoredState keeps that work from running again, and prints what needs a decision.
func ReportReruns(ctx context.Context, restored *store.Store, encryptionConfig string, out io.Writer) {
	amend.ReportReruns(ctx, restored, encryptionConfig, out)
}

// RestoreAdmission predicts what LimitRanges and ResourceQuotas do with the objects of a restored namespace.
type RestoreAdmission = restorepeer.Admission

// RecordNamespaceRestore adds the restore of a namespace from a snapshot to this peer's timeline.
func RecordNamespaceRestore(cfg peer.Config, namespace, snapshot string) error {
	return timeline.Append(cfg.StateDir, timeline.KindRestore, "namespace "+namespace, "The namespace was restored from snapshot "+filepath.Base(snapshot))
}

// UpdateReaddressedFiles edits controld.yaml and this peer's kubeconfigs after an address change. It requires root.
func UpdateReaddressedFiles(cfg peer.Config, configFile string) error {
	return readdresspeer.UpdateFiles(cfg, configFile, peer.AdminKubeconfig, kubeconfig.BreakGlassPath)
}
