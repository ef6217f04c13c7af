package diskprovisioner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/api/disks"
)

// orphanSnapshots tracks, by node, the snapshots on disk that no VolumeSnapshotContent names, as after
// a restore from an older backup. The zero value is ready to use.
type orphanSnapshots struct {
	mu     sync.Mutex
	byNode map[string]nodeOrphans
}

func (s *orphanSnapshots) get(node string) (seen nodeOrphans, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen, ok = s.byNode[node]
	return seen, ok
}

func (s *orphanSnapshots) set(node string, seen nodeOrphans) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode == nil {
		s.byNode = map[string]nodeOrphans{}
	}
	s.byNode[node] = seen
}

func (s *orphanSnapshots) forget(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byNode, node)
}

// findOrphanSnapshots creates a retained VolumeSnapshotContent for each snapshot of the node that has
// had none for a while, so that an operator can see, restore or delete it. It deletes nothing.
func (c *controller) findOrphanSnapshots(ctx context.Context, node *corev1.Node) error {
	c.mu.Lock()
	has := node.Name == cephLocation || slices.ContainsFunc(c.poolsByNode[node.Name], func(p disks.Pool) bool { return p.SnapshotCount > 0 })
	c.mu.Unlock()
	was, ok := c.orphanSnapshots.get(node.Name)
	if !has || c.dynamic == nil || ok && c.clock.Since(was.lastScan) < orphanScanInterval {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	onDisk := &csi.ListSnapshotsResponse{}
	if err := c.nodeClient.Call(asking, node.Name, "ListSnapshots", &csi.ListSnapshotsRequest{}, onDisk); isDriverRefusal(err) {
		return nil // one of its pools does not work, which the node reports
	} else if err != nil {
		return fmt.Errorf("list the snapshots of node %s: %w", node.Name, err)
	}
	now := nodeOrphans{lastScan: c.clock.Now(), firstSeenByHandle: map[string]time.Time{}}
	known, found, err := c.knownSnapshots(ctx, node.Name)
	if apierrors.IsNotFound(err) {
		c.orphanSnapshots.set(node.Name, now)
		c.events.RecordTopic(node, "snapshots", corev1.EventTypeWarning, "SnapshotsFound", fmt.Sprintf(
			"its pools hold %d volume snapshots, but the cluster has no VolumeSnapshot CRDs: install external-snapshotter to list or delete them", len(onDisk.GetEntries())))
		return nil
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, entry := range onDisk.GetEntries() {
		handle := entry.GetSnapshot().GetSnapshotId()
		_, name, err := disks.ParseHandle(handle)
		if err != nil || known[handle] || known[name] {
			continue
		}
		since, seen := was.firstSeenByHandle[handle]
		if !seen {
			since = now.lastScan
		}
		now.firstSeenByHandle[handle] = since
		if c.clock.Since(since) < orphanGracePeriod || found >= maxOrphanPVs {
			continue
		}
		found++
		object := c.orphanSnapshotContent(entry.GetSnapshot(), node.Name)
		if _, err := c.dynamic.Resource(snapshotContentsGVR).Create(ctx, object, metav1.CreateOptions{}); err == nil {
			c.events.RecordTopic(node, "snapshots", corev1.EventTypeWarning, "SnapshotsFound",
				"it has volume snapshots that the cluster did not know; they are kept, see `kubectl get volumesnapshotcontents -l "+orphanFoundOnNodeLabel+"`")
		} else if !apierrors.IsAlreadyExists(err) {
			errs = append(errs, fmt.Errorf("create an object for snapshot %s on node %s: %w", handle, node.Name, err))
		}
	}
	c.orphanSnapshots.set(node.Name, now)
	return errors.Join(errs...)
}

// knownSnapshots returns the handles of the node's snapshots that have an object, the names of those
// that are being taken, and how many of the objects were created for orphans.
func (c *controller) knownSnapshots(ctx context.Context, node string) (known map[string]bool, found int, err error) {
	all, err := c.dynamic.Resource(snapshotContentsGVR).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, 0, fmt.Errorf("list VolumeSnapshotContents: %w", err)
	}
	known = map[string]bool{}
	for i := range all.Items {
		s, err := parseSnapshotContent(&all.Items[i])
		if err != nil {
			return nil, 0, err
		}
		if on := s.Annotations[snapshotNodeAnnotation]; s.Spec.Driver != driverAt(node) || on != "" && on != node {
			continue
		}
		known[s.Status.SnapshotHandle], known[s.Spec.Source.SnapshotHandle] = true, true
		if !strings.HasPrefix(s.Status.Error.Message, abandonedSnapshotMessagePrefix) {
			known["snapshot-"+string(s.Spec.VolumeSnapshotRef.UID)] = true
		}
		if s.Labels[orphanFoundOnNodeLabel] == node {
			found++
		}
	}
	return known, found, nil
}

// orphanSnapshotContent returns the object for an orphaned snapshot. Only a VolumeSnapshot in the namespace of the
// source's claim can bind to it, or one in kube-system if the source is unknown.
func (c *controller) orphanSnapshotContent(s *csi.Snapshot, node string) *unstructured.Unstructured {
	name := fmt.Sprintf("found-%x", sha256.Sum256([]byte(node+"/"+s.GetSnapshotId())))[:38]
	namespace := metav1.NamespaceSystem
	if v := c.pvByHandle(s.GetSourceVolumeId()); v != nil && v.Spec.ClaimRef != nil && nodeNameForPV(v) == node {
		namespace = v.Spec.ClaimRef.Namespace
	}
	return &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": snapshotGroup + "/v1", "kind": "VolumeSnapshotContent",
		"metadata": map[string]any{
			"name": name, "labels": map[string]any{orphanFoundOnNodeLabel: node}, "finalizers": []any{contentFinalizer},
			"annotations": map[string]any{snapshotNodeAnnotation: node, disks.Driver + "/source-volume": s.GetSourceVolumeId()},
		},
		"spec": map[string]any{
			"driver": driverAt(node), "deletionPolicy": "Retain",
			"source":            map[string]any{"snapshotHandle": s.GetSnapshotId()},
			"volumeSnapshotRef": map[string]any{"namespace": namespace, "name": name},
		},
	}}
}
