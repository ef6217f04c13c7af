package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/features/ceph"
)

const (
	// attachmentFinalizer keeps a VolumeAttachment until its node is shut out. external-attacher would use the same name.
	attachmentFinalizer = "external-attacher/ceph-tripod-dev"
	attacherWorkers     = 8
	attacherTimeout     = time.Minute
	refreshInterval     = 5 * time.Minute
)

// attacherTask has the name of a VolumeAttachment or a Node, renews the blocklist, or removes abandoned copies. The zero
// value refreshes the connection.
type attacherTask struct {
	attachment, node  string
	blocklist, copies bool
}

// attacher completes the driver's VolumeAttachments, and tells Ceph about the nodes that are out of service.
type attacher struct {
	*Manager
	kube    kubernetes.Interface
	factory informers.SharedInformerFactory
	queue   workqueue.TypedRateLimitingInterface[attacherTask]
	// orphans has the attachments whose Node was missing at the last refresh.
	orphans map[ceph.Attachment]bool
}

// lead runs the attacher once the cluster has a connection.
func (m *Manager) lead(ctx context.Context) error {
	defer m.Provisioner.stop()
	changed := m.Records.Changes(ctx, keyPrefix)
	for _, err := m.connection(); err != nil; _, err = m.connection() {
		if errors.Is(err, errNotConnected) { // A restore or an earlier leader may have left a hold.
			if err := m.rollback.releaseAll(ctx); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
	kube, err := m.API.Client()
	if err != nil {
		return err
	}
	a := attacher{m, kube, m.API.Informers(), workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[attacherTask](200*time.Millisecond, 10*time.Second)), map[ceph.Attachment]bool{}}
	return a.run(ctx)
}

func isOutOfService(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}

func (a attacher) run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	defer a.queue.ShutDown()
	onChange := func(old, current any) {
		switch object := current.(type) {
		case *storagev1.VolumeAttachment:
			if object.Spec.Attacher == cephapi.Driver {
				a.queue.Add(attacherTask{attachment: object.Name})
			}
		case *corev1.Node:
			before, _ := old.(*corev1.Node)
			if isOutOfService(object) && (before == nil || !isOutOfService(before) || fencednode.OutOfServiceByOperator(before) != fencednode.OutOfServiceByOperator(object)) {
				a.queue.Add(attacherTask{node: object.Name})
			}
		}
	}
	// Fencing has started these informers.
	for _, informer := range []cache.SharedIndexInformer{a.factory.Storage().V1().VolumeAttachments().Informer(), a.factory.Core().V1().Nodes().Informer()} {
		handler, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: func(object any) { onChange(nil, object) }, UpdateFunc: onChange})
		if err != nil {
			return err
		}
		defer func() { _ = informer.RemoveEventHandler(handler) }() // It fails only for an unknown handler.
	}
	a.queue.Add(attacherTask{})
	workers.Go(func() { a.isolateVolumes(ctx) })
	workers.Go(func() { a.maintainTrash(ctx) })
	for range attacherWorkers {
		workers.Go(func() {
			for a.runNext(ctx) {
			}
		})
	}
	<-ctx.Done()
	return nil
}

func (a attacher) runNext(term context.Context) bool {
	task, shutDown := a.queue.Get()
	if shutDown {
		return false
	}
	defer a.queue.Done(task)
	ctx, cancel := context.WithTimeout(term, attacherTimeout)
	defer cancel()
	c, err := a.connection()
	switch {
	case task == attacherTask{}:
		a.queue.AddAfter(task, refreshInterval)
		if err == nil && !c.awaitsFirstQuorum() {
			a.queue.Add(attacherTask{blocklist: true})
			a.queue.Add(attacherTask{copies: true})
			_ = errors.Join(a.ensureClasses(ctx, c), a.refresh(ctx)) // The status reports a Ceph cluster that does not answer.
			a.cleanUp(term, c, "cannot adjust Ceph's settings", applySettings)
			a.cleanUp(term, c, "cannot protect shared volumes from evicted clients", a.lengthenEvictions)
			a.cleanUp(term, c, "cannot revoke the Ceph attachments of deleted nodes", a.revokeOrphans)
			a.cleanUp(term, c, "cannot take released clients off Ceph's blocklist", func(ctx context.Context, c connection) error { return c.client().FinishReleases(ctx, time.Now()) })
			a.cleanUp(term, c, "cannot remove the Ceph snapshots of earlier backups", a.removeOldCapturesIfOwner)
		}
		return true
	case errors.Is(err, errNotConnected) && task.attachment == "":
		err = nil
	case err != nil:
	case task.blocklist:
		err = a.renewBlocks(ctx, c)
	case task.copies:
		err = a.removeAbandonedCopies(ctx, c)
	case task.node != "":
		err = a.reportDead(ctx, c, task.node)
	default:
		err = a.syncAttachment(ctx, c, task.attachment)
	}
	if err == nil || apierrors.IsNotFound(err) {
		a.queue.Forget(task)
		return true
	}
	if term.Err() == nil && !apierrors.IsConflict(err) && a.queue.NumRequeues(task)%30 == 0 {
		a.Log.Warn("cannot update Ceph; retrying", "node", task.node, "attachment", task.attachment, "err", err)
	}
	a.queue.AddRateLimited(task)
	return true
}

// cleanUp runs a step of the refresh with its own timeout. The next refresh repeats it.
func (a attacher) cleanUp(term context.Context, c connection, failure string, step func(context.Context, connection) error) {
	ctx, cancel := context.WithTimeout(term, attacherTimeout)
	defer cancel()
	if err := step(ctx, c); err != nil && term.Err() == nil {
		a.Log.Warn(failure, "err", err)
	}
}

// applySettings changes nothing in a Ceph cluster that Tripod has not set up.
func applySettings(ctx context.Context, c connection) error {
	if !c.SetUpByTripod {
		return nil
	}
	return c.client().ApplySettings(ctx)
}

// ownsCeph is false after a takeover. The attachments, copies and captures then belong to another cluster.
func (a attacher) ownsCeph(ctx context.Context, c connection) (bool, error) {
	owner, err := c.client().Owner(ctx)
	if err != nil {
		return false, err
	}
	cluster, err := clusterIDOf(ctx, a.kube)
	if err != nil {
		return false, err
	}
	return owner.Cluster == cluster, nil
}

func (a attacher) removeOldCapturesIfOwner(ctx context.Context, c connection) error {
	if owns, err := a.ownsCeph(ctx, c); err != nil || !owns {
		return err
	}
	return a.removeOldCaptures(ctx, c)
}

// removeAbandonedCopies is a task of its own, because the session of a dead leader's copy delays a metadata server's failover.
func (a attacher) removeAbandonedCopies(ctx context.Context, c connection) error {
	if c.FileSystem == "" {
		return nil
	}
	if owns, err := a.ownsCeph(ctx, c); err != nil || !owns {
		return err
	}
	return c.fileSystem().RemoveAbandonedCopies(ctx)
}

// renewBlocks runs again when an entry ends, at the latest. Ceph removes the entry a few seconds later, and only then accepts a new one.
func (a attacher) renewBlocks(ctx context.Context, c connection) error {
	next, err := c.client().RenewBlocks(ctx)
	if !next.IsZero() {
		a.queue.AddAfter(attacherTask{blocklist: true}, max(time.Until(next), time.Second))
	}
	return err
}

// revokeOrphans revokes the attachments whose Node is missing in two consecutive refreshes. A site restore leaves such
// attachments, which have no VolumeAttachment either.
func (a attacher) revokeOrphans(ctx context.Context, c connection) error {
	earlier := maps.Clone(a.orphans)
	clear(a.orphans)
	all, err := c.client().Attachments(ctx)
	if err != nil {
		return err
	}
	missing, volumes := map[string]bool{}, map[string]bool{}
	for attachment, revoked := range all {
		if _, known := missing[attachment.Node]; !known && !revoked {
			_, err := a.kube.CoreV1().Nodes().Get(ctx, attachment.Node, metav1.GetOptions{})
			if missing[attachment.Node] = apierrors.IsNotFound(err); err != nil && !missing[attachment.Node] {
				return err
			}
		}
		if missing[attachment.Node] && !revoked {
			if a.orphans[attachment] = true; earlier[attachment] {
				volumes[attachment.Volume] = true
			}
		}
	}
	if len(volumes) == 0 {
		return nil
	}
	if owns, err := a.ownsCeph(ctx, c); err != nil || !owns {
		return err
	}
	records, err := c.client().VolumeRecords(ctx, "")
	if err != nil {
		return err
	}
	for volume := range volumes {
		if record, found := records[volume]; found { // removeOldCaptures revokes the attachments of captures.
			pool, revokeErr := c.pool(record.Pool)
			if revokeErr == nil { // A new node may have taken the name, so this must not match by node.
				revokeErr = pool.Revoke(ctx, volume, func(other ceph.Attachment) bool { return earlier[other] && a.orphans[other] })
			}
			err = errors.Join(err, revokeErr)
		}
	}
	return err
}

// reportDead does not shut a fenced node out of all volumes, because its exempt pods may still use theirs.
func (a attacher) reportDead(ctx context.Context, c connection, name string) error {
	node, err := a.kube.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil || !isOutOfService(node) {
		return err
	}
	if fencednode.OutOfServiceByOperator(node) {
		if err := c.revoke(ctx, name, func(string) bool { return true }); err != nil {
			return err
		}
	}
	if !c.SetUpByTripod || !slices.Contains(c.Hosts, cephapi.HostOf(name)) { // A host of another Ceph cluster may have the same name.
		return nil
	}
	daemons, err := c.client().Daemons(ctx)
	if err != nil {
		return err
	}
	if err := c.client().MarkDead(ctx, daemons, cephapi.HostOf(name)); err != nil {
		a.Log.Warn("cannot tell Ceph that a host is down; Ceph will find that out itself", "node", name, "err", err)
	} else {
		a.Log.Info("told Ceph that a host is down", "node", name)
	}
	return nil
}

// syncAttachment needs no call to attach a volume, because the node asks for its key when it mounts the volume.
func (a attacher) syncAttachment(ctx context.Context, c connection, name string) error {
	api := a.kube.StorageV1().VolumeAttachments()
	attachment, err := api.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	switch held := slices.Contains(attachment.Finalizers, attachmentFinalizer); {
	case attachment.DeletionTimestamp != nil && held:
		if err := a.detach(ctx, c, attachment); err != nil {
			return fmt.Errorf("detach a volume from the node %s: %w", attachment.Spec.NodeName, err)
		}
		attachment.Finalizers = slices.DeleteFunc(attachment.Finalizers, func(f string) bool { return f == attachmentFinalizer })
		_, err = api.Update(ctx, attachment, metav1.UpdateOptions{})
	case attachment.DeletionTimestamp != nil:
	case !held:
		attachment.Finalizers = append(attachment.Finalizers, attachmentFinalizer)
		_, err = api.Update(ctx, attachment, metav1.UpdateOptions{})
	case !attachment.Status.Attached:
		attachment.Status.Attached = true
		_, err = api.UpdateStatus(ctx, attachment, metav1.UpdateOptions{})
	}
	return err
}

func (a attacher) detach(ctx context.Context, c connection, attachment *storagev1.VolumeAttachment) error {
	node := attachment.Spec.NodeName
	if name := attachment.Spec.Source.PersistentVolumeName; name != nil {
		if pv, err := a.factory.Core().V1().PersistentVolumes().Lister().Get(*name); err == nil && pv.Spec.CSI != nil {
			if pool, volume, err := cephapi.ParseHandle(pv.Spec.CSI.VolumeHandle); err == nil {
				return c.revokeVolume(ctx, node, pool, volume)
			}
		}
	}
	return c.revoke(ctx, node, func(volume string) bool {
		return attachment.Name == attachmentName(cephapi.Replicated+"/"+volume, node) || attachment.Name == attachmentName(cephapi.Shared+"/"+volume, node)
	})
}
