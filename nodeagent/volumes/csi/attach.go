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

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// attachment is what the cluster knows of the volume being attached to this node.
type attachment struct {
	needed   bool
	metadata map[string]string
}

const (
	attachFirst = 50 * time.Millisecond
	attachMost  = 2 * time.Second
	// attachPatience is how long one look at a volume waits for its attachment. The
	// next one goes on waiting; in between the pod is told for what.
	attachPatience = 20 * time.Second
)

// attachmentName is what the VolumeAttachment is called that the cluster's controller makes.
func attachmentName(handle, driver, node string) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(handle+driver+node)))
}

// unique is the name of a volume in a Node's status.
func unique(key string) v1.UniqueVolumeName { return v1.UniqueVolumeName("kubernetes.io/csi/" + key) }

func sorted(names map[v1.UniqueVolumeName]bool) []v1.UniqueVolumeName {
	return slices.Sorted(maps.Keys(names))
}

// attached waits until the volume is attached to this node, where its driver attaches.
//
// Two sides look at the same Node's status before they act: the controller takes a volume
// out of volumesAttached before it detaches, and does not where it is in volumesInUse.
// So here it is in volumesInUse first, and only if it is in volumesAttached then, it is
// mounted. A volume that the node merely waits for is not in volumesInUse: after a restore
// the controller takes that list for what the node may have mounted.
func (m *Volumes) attached(ctx context.Context, v volume, about *storagev1.CSIDriver) (attachment, error) {
	if !attaches(v, about) {
		return attachment{}, nil
	}
	m.mu.Lock()
	var since time.Time
	if w := m.wanted[v.key()]; w != nil { // the pod may have ended meanwhile
		if w.since.IsZero() {
			w.since = time.Now()
		}
		since = w.since
	}
	m.mu.Unlock()
	patience, cancel := context.WithTimeoutCause(ctx, attachPatience, errors.New("it may take longer"))
	defer cancel()
	for pause := attachFirst; ; pause = min(pause*3/2, attachMost) {
		at, err := m.attachedNow(patience, v)
		if err == nil {
			return at, nil
		}
		select {
		case <-patience.Done():
			if errors.Is(err, errFull) && time.Since(since) > fullPatience {
				err = m.unfit(ctx, v, about, err)
			}
			return attachment{}, err
		case <-time.After(pause):
		}
	}
}

// errFull is the error of a driver that can attach no more volumes to this node.
var errFull = errors.New("node has reached its volume attachment limit")

const (
	// fullPatience is how long a pod waits for a volume to leave a full node, as with kubelet.
	fullPatience = 2 * time.Minute
	countSoon    = 10 * time.Second
)

// unfit has the pod of a volume for which there is no place fail with err, if its driver tells
// again and again how many there are: the scheduler is to know it by then, and not to send the
// next pod here.
func (m *Volumes) unfit(ctx context.Context, v volume, about *storagev1.CSIDriver, err error) error {
	if about == nil || about.Spec.NodeAllocatableUpdatePeriodSeconds == nil {
		return err
	}
	soon, cancel := context.WithTimeout(context.WithoutCancel(ctx), countSoon) // the pod may have ended, and waits for this
	defer cancel()
	if cerr := m.cfg.Drivers.CountNow(soon, v.driver); cerr != nil {
		return errors.Join(err, cerr)
	}
	return &kind.Unfit{Reason: "VolumeAttachmentLimitExceeded", Err: err}
}

// attaches says whether the volume must be attached to be mounted; a driver of which
// nothing is known attaches.
func attaches(v volume, about *storagev1.CSIDriver) bool {
	return v.PV != nil && (about == nil || about.Spec.AttachRequired == nil || *about.Spec.AttachRequired)
}

// detachable lets the cluster take back the attachment of a volume that is mounted: its driver is said to need none now.
func (m *Volumes) detachable(v volume) error {
	if v.PV == nil {
		return nil
	}
	dir := m.stagingRecord(v)
	r, err := readRecord(dir)
	if err != nil || r == nil || r[attachable] == "" {
		return err
	}
	delete(r, attachable)
	if err := r.write(dir); err != nil {
		return err
	}
	m.mu.Lock()
	if w := m.wanted[v.key()]; w != nil {
		w.attached = false
	}
	m.mu.Unlock()
	if m.cfg.Changed != nil {
		m.cfg.Changed()
	}
	return nil
}

func (m *Volumes) attachedNow(ctx context.Context, v volume) (attachment, error) {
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
			err = fmt.Errorf("%w: %w", errFull, err)
		}
		return attachment{}, err
	case !va.Status.Attached:
		return attachment{}, fmt.Errorf("WaitForAttach: volume %v is not attached for volume attachment %v: see whether the external-attacher of driver %s runs", v.handle, name, v.driver)
	}
	if err := m.inVolumesAttached(ctx, v); err != nil {
		return attachment{}, err
	}
	if m.markInUse(v) {
		if err := m.inVolumesAttached(ctx, v); err != nil {
			return attachment{}, err
		}
	}
	return attachment{needed: true, metadata: va.Status.AttachmentMetadata}, nil
}

// inVolumesAttached reports the volumes in use, and returns an error unless the Node then has v in volumesAttached.
func (m *Volumes) inVolumesAttached(ctx context.Context, v volume) error {
	node, err := m.cfg.Tell(ctx)
	if err != nil {
		return fmt.Errorf("tell that volume %s is in use: %w", v.name, err)
	}
	if !slices.ContainsFunc(node.Status.VolumesAttached, func(a v1.AttachedVolume) bool { return a.Name == unique(v.key()) }) {
		return fmt.Errorf("WaitForAttach: volume %s is attached, and node %s not yet told so", v.name, node.Name)
	}
	return nil
}

// markInUse adds a volume to InUse. It returns false if no pod wants the volume.
func (m *Volumes) markInUse(v volume) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.wanted[v.key()]
	if w != nil {
		w.attached = true
	}
	return w != nil
}
