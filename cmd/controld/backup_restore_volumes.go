package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/retry"
	"k8s.io/component-helpers/storage/volume"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	namespacerestore "github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/host/workdir"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// restoreStatusTimeout is how long --wait tolerates errors, as during a leader change.
const restoreStatusTimeout = 2 * time.Minute

// volumeRestore is `controld backup restore --namespace`, with or without --pvc.
type volumeRestore struct {
	objects                            namespaceRestore
	from, to, storageClass, node, size string
	sectorBytes                        int
	wait                               bool

	client  kubernetes.Interface
	set     sitebackup.SetInfo
	started []sitebackup.Restore
}

func (r *volumeRestore) run(c *cobra.Command, f *flags, set string) (err error) {
	if r.set, err = hostapi.Call(c.Context(), admin, sitebackup.FindSetRoute, sitebackup.SetQuery{Set: set}); err != nil {
		return err
	}
	announceRestoredSet(c, r.set)
	if r.client, err = adminClient(); err != nil {
		return err
	}
	if r.node != "" {
		if err := r.checkNode(c.Context()); err != nil {
			return fmt.Errorf("--node: %w: choose a Ready one from `kubectl get nodes`", err)
		}
	}
	r.announceOtherSets(c)
	if r.from != "" {
		err = r.restoreClaim(c, f)
	} else {
		err = r.restoreNamespace(c, f)
	}
	switch {
	case len(r.started) == 0, err != nil && cli.ExitCode(err) != cli.ExitDegraded:
	case r.wait:
		awaitErr := r.await(c, admin)
		return cmp.Or(awaitErr, err)
	case r.node == "":
		c.PrintErrln("A local volume is filled when its pod is scheduled. `controld backup status` shows the progress.")
	default:
		c.PrintErrln("`controld backup status` shows the progress.")
	}
	return err
}

// start stores the records. It applies --node to the PVCs of an earlier run that have no node yet.
func (r *volumeRestore) start(ctx context.Context, targets ...sitebackup.RestoreTarget) (err error) {
	r.started, err = hostapi.Call(ctx, admin, sitebackup.RestoreRoute, sitebackup.RestoreRequest{Set: r.set.ID, Targets: targets})
	if err != nil || r.node == "" {
		return err
	}
	for _, restore := range r.started {
		claims := r.client.CoreV1().PersistentVolumeClaims(restore.Namespace)
		err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
			claim, err := claims.Get(ctx, restore.Name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if restoreclaim.Token(claim) != restore.Token || claim.Annotations[volume.AnnSelectedNode] != "" {
				return nil
			}
			metav1.SetMetaDataAnnotation(&claim.ObjectMeta, volume.AnnSelectedNode, r.node)
			_, err = claims.Update(ctx, claim, metav1.UpdateOptions{})
			return err
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("select the node of PVC %s: %w", restore.Key(), err)
		}
	}
	return nil
}

func (r *volumeRestore) restoreClaim(c *cobra.Command, f *flags) error {
	ctx, namespace := c.Context(), r.objects.source.namespace
	source, err := restoreclaim.SavedVolume(r.set.Set, sitebackup.Claim{Namespace: namespace, Name: r.from})
	if err != nil {
		return err
	}
	target := sitebackup.RestoreTarget{From: source.Claim, To: sitebackup.Claim{Namespace: namespace, Name: cmp.Or(r.to, r.from)}}
	if r.size != "" {
		if target.SizeBytes, err = parseVolumeSize(r.size); err != nil {
			return err
		}
	}
	target.SectorBytes = r.sectorBytes
	planned := sitebackup.Restore{Source: source, SizeBytes: target.SizeBytes, SectorBytes: target.SectorBytes}
	if err := planned.CheckSize(); err != nil {
		return err
	}
	size := disks.Bytes(planned.VolumeBytes(source.Footprint.FSType))
	claims := r.client.CoreV1().PersistentVolumeClaims(namespace)
	claim, err := claims.Get(ctx, target.To.Name, metav1.GetOptions{})
	isNew := apierrors.IsNotFound(err)
	hasMetadata := true
	if isNew {
		var metadata metav1.ObjectMeta
		metadata, hasMetadata = r.claimMetadata(c, f, target)
		claim, err = r.newClaim(ctx, source, metadata)
	} else if err == nil {
		err = restoreclaim.CheckTarget(claim, source)
	}
	if err != nil {
		return err
	}
	if r.storageClass != "" && volume.GetPersistentVolumeClaimClass(claim) != r.storageClass {
		return fmt.Errorf("PVC %s already exists with another StorageClass: delete it first", target.To.Key())
	}
	plan := cli.Plan{
		Effects:    fmt.Sprintf("PVC %s gets a new volume of %s with the data of PVC %s in set %s.", target.To.Key(), size, r.from, r.set.ID),
		Unattended: cli.Refuse("nothing was changed: add --yes to restore the PVC"),
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	if err := r.start(ctx, target); err != nil {
		return err
	}
	if target.SizeBytes != 0 && r.started[0].SizeBytes != target.SizeBytes {
		return errors.New("--size has had no effect: the volume is already filled, or the leader's release does not support it")
	}
	if target.SectorBytes != 0 && r.started[0].SectorBytes != target.SectorBytes {
		return errors.New("--sector-size has had no effect: the volume is already filled, or the leader's release does not support it")
	}
	if isNew {
		restoreclaim.SetSource(claim, r.started[0].Token, r.node)
		if _, err := claims.Create(ctx, claim, metav1.CreateOptions{}); err != nil {
			return fmt.Errorf("create PVC %s: %w", target.To.Key(), err)
		}
	}
	if err := cli.Print(c, r.started[0], cli.Text("The restore of PVC %s has started.\n", target.To.Key())); err != nil {
		return err
	}
	if !hasMetadata {
		return cli.Exit(cli.ExitDegraded, errors.New("the PVC lacks its labels and annotations: apply its manifest again, or set them with kubectl"))
	}
	return nil
}

func parseVolumeSize(text string) (int64, error) {
	size, err := resource.ParseQuantity(text)
	if err != nil || size.Sign() <= 0 {
		return 0, fmt.Errorf("--size: %q is not a size: write it as in a PVC, such as 20Gi", text)
	}
	return size.Value(), nil
}

// claimMetadata returns the metadata of the PVC to create. Under its old name, it has its saved labels and annotations, by
// which an application or a Helm release recognizes it. A damaged snapshot must not prevent the restore of the data,
// so it only causes a warning and the result false.
func (r *volumeRestore) claimMetadata(c *cobra.Command, f *flags, target sitebackup.RestoreTarget) (metav1.ObjectMeta, bool) {
	metadata := metav1.ObjectMeta{Namespace: target.To.Namespace, Name: target.To.Name}
	if target.To != target.From {
		return metadata, true
	}
	source := r.objects.source
	source.discardSecrets = true
	read := func(snapshot namespacerestore.Source) error {
		saved, err := namespacerestore.ReadSnapshot(c.Context(), snapshot, source.namespace)
		if err != nil {
			return err
		}
		metadata.Labels, metadata.Annotations = saved.ClaimMetadata(metadata.Name)
		return nil
	}
	if err := r.withSetSnapshot(c, f, func(path string) error { return source.withSnapshot(c, f, path, read) }); err != nil {
		c.PrintErrf("warning: PVC %s gets none of its saved labels and annotations, because the set's snapshot cannot be read: %v\n",
			target.To.Key(), err)
		return metadata, false
	}
	return metadata, true
}

// newClaim returns the PVC to create, after a server-side dry run.
func (r *volumeRestore) newClaim(ctx context.Context, source sitebackup.Volume, metadata metav1.ObjectMeta) (*corev1.PersistentVolumeClaim, error) {
	className := cmp.Or(r.storageClass, source.StorageClass, "local")
	class, err := r.client.StorageV1().StorageClasses().Get(ctx, className, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	if err != nil || class.Provisioner != disks.Driver && class.Provisioner != cephapi.Driver {
		return nil, fmt.Errorf("the StorageClass %s is missing or does not belong to %s or %s: choose another with --storage-class", className, disks.Driver, cephapi.Driver)
	}
	isShared := class.Provisioner == cephapi.Driver && class.Parameters[disks.ParameterPool] == cephapi.Shared
	if isShared && source.Block {
		return nil, fmt.Errorf("the StorageClass %s has no raw block volumes: choose another with --storage-class", className)
	}
	claim := &corev1.PersistentVolumeClaim{
		ObjectMeta: metadata,
		Spec:       corev1.PersistentVolumeClaimSpec{StorageClassName: &className, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}},
	}
	claim.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(source.CapacityBytes, resource.BinarySI)}
	if slices.Contains(source.AccessModes, string(corev1.ReadWriteOncePod)) {
		claim.Spec.AccessModes[0] = corev1.ReadWriteOncePod
	}
	if isShared && len(source.AccessModes) > 0 { // The other classes support only one node.
		claim.Spec.AccessModes = nil
		for _, mode := range source.AccessModes {
			claim.Spec.AccessModes = append(claim.Spec.AccessModes, corev1.PersistentVolumeAccessMode(mode))
		}
	}
	if source.Block {
		claim.Spec.VolumeMode = new(corev1.PersistentVolumeBlock)
	}
	_, err = r.client.CoreV1().PersistentVolumeClaims(claim.Namespace).Create(ctx, claim, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("%w: create it, or leave out --pvc to restore the whole namespace", err)
	}
	return claim, err
}

// withSetSnapshot keeps the set's snapshot in a file while use runs.
func (r *volumeRestore) withSetSnapshot(c *cobra.Command, f *flags, use func(path string) error) error {
	cfg, err := f.load()
	if err != nil {
		return err
	}
	dir, err := makeRestoreDir(cfg.StateDir)
	if err != nil {
		return err
	}
	defer workdir.Remove(dir)
	snapshot, err := saveSetSnapshot(dir.Name(), r.set.ID, func(w io.Writer) error { return r.dumpSnapshot(c.Context(), w) })
	if err != nil {
		return err
	}
	return use(snapshot)
}

func (r *volumeRestore) restoreNamespace(c *cobra.Command, f *flags) error {
	var targets []sitebackup.RestoreTarget
	r.objects.amendPlan = func(plan *namespacerestore.Plan, saved, live *namespacerestore.State) (err error) {
		targets, err = plan.UseBackup(r.set.Set, saved, live, r.objects.options)
		plan.WarnAboutMissingVolumes(live, missingVolumeCheck(c, r.listVolumes))
		return err
	}
	r.objects.beforeApply = func(plan *namespacerestore.Plan) error {
		if len(targets) == 0 {
			return nil
		}
		if err := r.start(c.Context(), targets...); err != nil {
			return err
		}
		return plan.SetRestores(r.started, r.node)
	}
	return r.withSetSnapshot(c, f, func(path string) error { return r.objects.run(c, f, path) })
}

func (r *volumeRestore) dumpSnapshot(ctx context.Context, w io.Writer) error {
	return sitebackup.CopyStream(ctx, admin, sitebackup.SnapshotRoute, sitebackup.SetQuery{Set: r.set.ID}, w)
}

var errRestoreStopped = errors.New("the restore has stopped")

// await returns when all started restores have ended, or one of them has stopped.
func (r *volumeRestore) await(c *cobra.Command, daemon hostapi.Target) error {
	lastAnswer := time.Now()
	for watcher := cli.Watch(c.ErrOrStderr(), time.Second); watcher.Next(c.Context()); {
		state, err := r.readProgress(c.Context(), daemon)
		switch {
		case errors.Is(err, errRestoreStopped):
			return err
		case err != nil && time.Since(lastAnswer) > restoreStatusTimeout:
			return fmt.Errorf("the restore may continue, but its progress cannot be read (%w): see `controld backup status`", err)
		case err != nil:
			watcher.ShowDetail(err.Error())
		case state == "":
			watcher.Show("restored " + cli.Plural(len(r.started), "volume"))
			return nil
		default:
			lastAnswer = time.Now()
			watcher.Show(state)
		}
	}
	return errors.New("interrupted, but the restore continues: see `controld backup status`, or run `controld backup cancel --restores`")
}

func (r *volumeRestore) readProgress(ctx context.Context, daemon hostapi.Target) (string, error) {
	statusCtx, cancel := context.WithTimeout(ctx, backupPollTimeout)
	defer cancel()
	status, err := hostapi.Call(statusCtx, daemon, sitebackup.StatusRoute, hostapi.None{})
	if err != nil {
		return "", err
	}
	return r.describeRemaining(ctx, status.Restores)
}

// describeRemaining returns a progress line for the started restores, or "" if all their PVCs are bound.
func (r *volumeRestore) describeRemaining(ctx context.Context, unfinished []sitebackup.Restore) (string, error) {
	claims, err := r.client.CoreV1().PersistentVolumeClaims(r.objects.source.namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}
	var total sitebackup.Progress
	remaining, detail := 0, ""
	for _, started := range r.started {
		i := slices.IndexFunc(claims.Items, func(c corev1.PersistentVolumeClaim) bool {
			return c.Name == started.Name && restoreclaim.Token(&c) == started.Token && c.DeletionTimestamp == nil
		})
		j := slices.IndexFunc(unfinished, func(r sitebackup.Restore) bool { return r.Claim == started.Claim && r.Token == started.Token })
		total.TotalBytes += started.Source.Data.Bytes
		if i < 0 || j < 0 && claims.Items[i].Status.Phase != corev1.ClaimBound {
			return "", fmt.Errorf("%w: PVC %s or its restore was deleted: run the command again", errRestoreStopped, started.Key())
		}
		if j < 0 {
			total.Bytes += started.Source.Data.Bytes
			continue
		}
		current, hasNode := unfinished[j], claims.Items[i].Annotations[volume.AnnSelectedNode] != ""
		switch {
		case current.Phase == sitebackup.PhaseFailed, current.Phase == sitebackup.PhaseCancelled:
			return "", fmt.Errorf("%w: PVC %s: %s: %s", errRestoreStopped, current.Key(), current.Phase, health.Printable(current.Error))
		case !hasNode && r.node != "":
			return "", fmt.Errorf("%w: node %s cannot create the volume: see `kubectl -n %s describe pvc %s`, and choose another --node", errRestoreStopped, r.node, current.Namespace, current.Name)
		case current.Error != "":
			detail = fmt.Sprintf("; PVC %s: %s", current.Name, health.Printable(current.Error))
		case !hasNode && detail == "" && claims.Items[i].Annotations[volume.AnnStorageProvisioner] != cephapi.Driver:
			detail = fmt.Sprintf("; PVC %s waits until a pod is scheduled, or for a run with --node", current.Name)
		}
		remaining++
		total.Bytes += current.Progress.Bytes
		total.SecondsLeft = max(total.SecondsLeft, current.Progress.SecondsLeft)
	}
	if remaining == 0 {
		return "", nil
	}
	return fmt.Sprintf("restoring %s: %s%s", cli.Plural(remaining, "volume"), formatBackupProgress(total), detail), nil
}
