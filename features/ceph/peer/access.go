package peer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// attachmentName returns the name that the attach/detach controller gives a VolumeAttachment.
func attachmentName(handle, node string) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(handle+cephapi.Driver+node)))
}

// attach gives the calling node a key for a volume.
//
// The VolumeAttachment is checked again after the key exists. So either that check fails, or the attacher finds the key
// when it handles the deletion of the VolumeAttachment.
func (m *Manager) attach(ctx context.Context, request cephapi.AttachRequest) (cephapi.Access, error) {
	node := hostapi.CallingNode(ctx)
	pool, volume, err := cephapi.ParseHandle(request.Handle)
	if err != nil {
		return cephapi.Access{}, err
	}
	exclusive, err := m.checkAttached(ctx, request.Handle, node)
	if err != nil {
		return cephapi.Access{}, err
	}
	stillAttached := sync.OnceValue(func() error {
		_, err := m.checkAttached(ctx, request.Handle, node)
		return err
	})
	a := ceph.Attachment{Volume: volume, ID: request.ID, Node: node}
	access, volumes, err := m.grant(ctx, pool, a)
	if err != nil {
		return cephapi.Access{}, err // After any error, the node releases the attachment, whose key it never gets.
	}
	if exclusive || pool == cephapi.Replicated {
		// A request that has stalled while the volume moved must not revoke the next node.
		if err := volumes.Revoke(ctx, volume, func(other ceph.Attachment) bool { return other != a && stillAttached() == nil }); err != nil {
			return cephapi.Access{}, err
		}
	}
	if !exclusive && pool == cephapi.Shared {
		if err := m.checkMayShare(ctx, a); err != nil {
			return cephapi.Access{}, err
		}
	}
	if err := stillAttached(); err != nil {
		return cephapi.Access{}, err
	}
	return access, nil
}

// checkAttached uses linearizable reads. It reports whether only one node at a time may use the volume.
func (m *Manager) checkAttached(ctx context.Context, handle, nodeName string) (exclusive bool, _ error) {
	kube, err := m.API.Client()
	if err != nil {
		return false, err
	}
	attachment, err := kube.StorageV1().VolumeAttachments().Get(ctx, attachmentName(handle, nodeName), metav1.GetOptions{})
	if err != nil {
		return false, fmt.Errorf("read the attachment of the volume %s: %w", handle, err)
	}
	name := attachment.Spec.Source.PersistentVolumeName
	// The name of an attachment is a hash of concatenated strings, so another node and handle could give the same one.
	if attachment.DeletionTimestamp != nil || !slices.Contains(attachment.Finalizers, attachmentFinalizer) || attachment.Spec.NodeName != nodeName || name == nil {
		return false, fmt.Errorf("the volume %s is not attached to the node %s", handle, nodeName)
	}
	node, err := kube.CoreV1().Nodes().Get(ctx, nodeName, metav1.GetOptions{})
	if err != nil {
		return false, err
	}
	if fencednode.OutOfServiceByOperator(node) {
		return false, fmt.Errorf("the node %s is out of service: remove its taint %s", nodeName, corev1.TaintNodeOutOfService)
	}
	pv, err := kube.CoreV1().PersistentVolumes().Get(ctx, *name, metav1.GetOptions{})
	if err != nil {
		return false, err
	}
	return !slices.Contains(pv.Spec.AccessModes, corev1.ReadWriteMany) && !slices.Contains(pv.Spec.AccessModes, corev1.ReadOnlyMany), nil
}

// grant creates an attachment's key, and marks its volume as used. It revokes no other attachment.
func (m *Manager) grant(ctx context.Context, pool string, a ceph.Attachment) (cephapi.Access, ceph.Volumes, error) {
	c, err := m.connection()
	if err != nil {
		return cephapi.Access{}, nil, err
	}
	volumes, err := c.pool(pool)
	if err != nil {
		return cephapi.Access{}, nil, err
	}
	record, err := c.client().VolumeRecord(ctx, a.Volume)
	if err != nil {
		return cephapi.Access{}, nil, err
	}
	if record.Pool != pool {
		return cephapi.Access{}, nil, fmt.Errorf("the volume %s is in the pool %s, not in %s", a.Volume, record.Pool, pool)
	}
	if !record.Used {
		if err := c.client().MarkUsed(ctx, a.Volume); err != nil {
			return cephapi.Access{}, nil, err
		}
	}
	var access ceph.Access
	if record.Location != nil {
		access, err = c.fileSystem().GrantAt(ctx, a, *record.Location)
	} else {
		access, err = volumes.Grant(ctx, a)
	}
	return cephapi.Access{Monitors: access.Monitors, User: access.User, Key: string(access.Key), Path: access.Path, FileSystem: c.FileSystem}, volumes, err
}

func (m *Manager) attachmentsOfCaller(ctx context.Context) (own []cephapi.Attachment, _ error) {
	c, err := m.connection()
	if errors.Is(err, errNotConnected) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	all, err := c.client().Attachments(ctx)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(all, func(a ceph.Attachment, _ bool) bool { return a.Node != hostapi.CallingNode(ctx) })
	if len(all) == 0 {
		return nil, nil
	}
	evicted, err := c.client().Evicted(ctx)
	if err != nil {
		return nil, err
	}
	for a, revoked := range all {
		own = append(own, cephapi.Attachment{Volume: a.Volume, ID: a.ID, Revoked: revoked || slices.Contains(evicted, a)})
	}
	return own, nil
}

func (m *Manager) release(ctx context.Context, request cephapi.ReleaseRequest) error {
	c, err := m.connection()
	if err != nil {
		return err
	}
	return c.client().Release(ctx, ceph.Attachment{Volume: request.Volume, ID: request.ID, Node: hostapi.CallingNode(ctx)}, request.SessionClosed)
}

// revoke shuts a node out of the selected volumes. It needs no PV, which a restore may have removed.
func (c connection) revoke(ctx context.Context, node string, selected func(volume string) bool) error {
	all, err := c.client().Attachments(ctx)
	if err != nil {
		return err
	}
	volumes := map[string]bool{}
	for a := range all {
		if a.Node == node && selected(a.Volume) {
			volumes[a.Volume] = true
		}
	}
	for volume := range volumes {
		record, recordErr := c.client().VolumeRecord(ctx, volume)
		if recordErr == nil {
			recordErr = c.revokeVolume(ctx, node, record.Pool, volume)
		}
		if !errors.Is(recordErr, ceph.ErrNotFound) { // The deletion of a volume leaves all its clients on the blocklist.
			err = errors.Join(err, recordErr)
		}
	}
	return err
}

func (c connection) revokeVolume(ctx context.Context, node, pool, volume string) error {
	volumes, err := c.pool(pool)
	if err != nil {
		return err
	}
	err = volumes.Revoke(ctx, volume, func(a ceph.Attachment) bool { return a.Node == node })
	if errors.Is(err, ceph.ErrShortBlock) { // The next node's attach waits instead, so that its pod's Events show the reason.
		return nil
	}
	return err
}
