package csi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// attachment holds whether a volume must be attached to this node, and the metadata of its VolumeAttachment.
type attachment struct {
	attachRequired bool
	metadata       map[string]string
}

// attachTimeout is how long one Mount call waits for the attachment. The pod then gets an event with the reason,
// and the next call continues to wait.
const attachTimeout = 20 * time.Second

// attachmentName returns the name of the VolumeAttachment that the attach/detach controller creates.
func attachmentName(handle, driver, node string) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(handle+driver+node)))
}

// uniqueVolumeName returns the name of a volume in a Node's status.
func uniqueVolumeName(key string) v1.UniqueVolumeName {
	return v1.UniqueVolumeName("kubernetes.io/csi/" + key)
}

func sortedVolumeNames(names map[v1.UniqueVolumeName]bool) []v1.UniqueVolumeName {
	return slices.Sorted(maps.Keys(names))
}

// waitForAttach waits until the volume is attached to this node, if its driver requires attachment.
//
// The node and the controller synchronize through the Node's status. The controller removes a volume from
// volumesAttached before it detaches it, and never detaches one that is in volumesInUse. The node therefore adds the
// volume to volumesInUse first, and mounts it only if it is then still in volumesAttached. A volume that the node is
// merely waiting for is not in volumesInUse, because after a restore the controller assumes that everything in that
// list may be mounted.
func (m *Volumes) waitForAttach(ctx context.Context, v volume, csiDriver *storagev1.CSIDriver) (attachment, error) {
	if !requiresAttach(v, csiDriver) {
		return attachment{}, nil
	}
	m.mu.Lock()
	var since time.Time
	if w := m.desiredByVolumeKey[v.key()]; w != nil { // nil if the pod has terminated
		if w.attachWaitStart.IsZero() {
			w.attachWaitStart = time.Now()
		}
		since = w.attachWaitStart
	}
	m.mu.Unlock()
	waitCtx, cancel := context.WithTimeoutCause(ctx, attachTimeout, errors.New("timed out waiting for the attachment"))
	defer cancel()
	for {
		at, err := m.checkAttachment(waitCtx, v)
		if err == nil {
			return at, nil
		}
		if !delay.Sleep(waitCtx, kind.AttachPollInterval(time.Since(since))) {
			if errors.Is(err, errAttachLimit) && time.Since(since) > attachLimitTimeout {
				err = m.failOnAttachLimit(ctx, v, csiDriver, err)
			}
			return attachment{}, err
		}
	}
}

// errAttachLimit means that the driver cannot attach any more volumes to this node.
var errAttachLimit = errors.New("node has reached its volume attachment limit")

const (
	// attachLimitTimeout is how long a pod waits for a free attachment slot, as in kubelet.
	attachLimitTimeout       = 2 * time.Minute
	attachLimitUpdateTimeout = 10 * time.Second
)

// failOnAttachLimit turns err into an error that fails the pod, if the driver updates its volume limit periodically. It
// publishes the current limit first, so that the scheduler does not place the replacement pod on this node.
func (m *Volumes) failOnAttachLimit(ctx context.Context, v volume, csiDriver *storagev1.CSIDriver, err error) error {
	if csiDriver == nil || csiDriver.Spec.NodeAllocatableUpdatePeriodSeconds == nil {
		return err
	}
	updateCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attachLimitUpdateTimeout) // keep this short, because a terminating pod waits for it
	defer cancel()
	if cerr := m.cfg.Drivers.UpdateVolumeLimit(updateCtx, v.driver); cerr != nil {
		return errors.Join(err, cerr)
	}
	return &kind.NodeUnfitError{Reason: "VolumeAttachmentLimitExceeded", Err: err}
}

// requiresAttach reports whether the volume must be attached before it is mounted. A driver without a CSIDriver object
// requires attachment.
func requiresAttach(v volume, csiDriver *storagev1.CSIDriver) bool {
	return v.PV != nil && (csiDriver == nil || csiDriver.Spec.AttachRequired == nil || *csiDriver.Spec.AttachRequired)
}

// allowDetach removes a mounted volume from InUse after its CSIDriver has stopped requiring attachment, so that the
// controller can delete the VolumeAttachment.
func (m *Volumes) allowDetach(v volume) error {
	if v.PV == nil {
		return nil
	}
	dir := m.stagingRecordDir(v)
	r, err := readRecord(dir)
	if err != nil || r == nil || r[keyAttachable] == "" {
		return err
	}
	delete(r, keyAttachable)
	if err := r.write(dir); err != nil {
		return err
	}
	m.mu.Lock()
	if w := m.desiredByVolumeKey[v.key()]; w != nil {
		w.reportedInUse = false
	}
	m.mu.Unlock()
	if m.cfg.Changed != nil {
		m.cfg.Changed()
	}
	return nil
}

func (m *Volumes) checkAttachment(ctx context.Context, v volume) (attachment, error) {
	name := attachmentName(v.handle, v.driver, m.cfg.Node)
	va, err := m.cfg.Client.StorageV1().VolumeAttachments().Get(ctx, name, metav1.GetOptions{})
	switch {
	case err != nil:
		return attachment{}, fmt.Errorf("WaitForAttach: volume %v has GET error for volume attachment %v: %w", v.handle, name, err)
	case va.DeletionTimestamp != nil:
		return attachment{}, errors.New("WaitForAttach: volume attachment is being deleted")
	case va.Status.AttachError != nil && !va.Status.Attached:
		err := fmt.Errorf("WaitForAttach: %s", va.Status.AttachError.Message)
		if c := va.Status.AttachError.ErrorCode; c != nil && codes.Code(*c) == codes.ResourceExhausted {
			err = fmt.Errorf("%w: %w", errAttachLimit, err)
		}
		return attachment{}, err
	case !va.Status.Attached:
		return attachment{}, fmt.Errorf("WaitForAttach: volume %v is not attached for volume attachment %v: check that the external-attacher of driver %s is running", v.handle, name, v.driver)
	}
	if err := m.checkVolumesAttached(ctx, v); err != nil {
		return attachment{}, err
	}
	if m.markInUse(v) {
		if err := m.checkVolumesAttached(ctx, v); err != nil {
			return attachment{}, err
		}
	}
	return attachment{attachRequired: true, metadata: va.Status.AttachmentMetadata}, nil
}

// checkVolumesAttached reports the volumes in use, and returns an error unless the Node then has v in volumesAttached.
func (m *Volumes) checkVolumesAttached(ctx context.Context, v volume) error {
	node, err := m.cfg.Tell(ctx)
	if err != nil {
		return fmt.Errorf("report volume %s as in use: %w", v.name, err)
	}
	if !slices.ContainsFunc(node.Status.VolumesAttached, func(a v1.AttachedVolume) bool { return a.Name == uniqueVolumeName(v.key()) }) {
		return fmt.Errorf("WaitForAttach: volume %s is attached, but not yet listed in the status of node %s", v.name, node.Name)
	}
	return nil
}

// markInUse adds a volume to InUse. It returns false if no pod wants the volume.
func (m *Volumes) markInUse(v volume) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.desiredByVolumeKey[v.key()]
	if w != nil {
		w.reportedInUse = true
	}
	return w != nil
}
