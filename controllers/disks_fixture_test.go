package controllers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controllers/persistentvolume"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

const gib = 1 << 30

// fakeNodes implements diskprovisioner.Nodes for nodes with one pool each.
type fakeNodes struct {
	mu                         sync.Mutex
	freeBytesByNode            map[string]int64
	volumeSizesByNodeAndHandle map[string]map[string]int64 // by node and handle
	// An unreachable node receives no requests. A node that drops responses performs the request, but the caller gets
	// an error.
	unreachable, dropsResponses map[string]bool
	// poolDownByNode nodes refuse to create or delete volumes, as if the pool's disk were missing.
	poolDownByNode     map[string]bool
	poolProblem        string
	createdVolumeCount int
	// ownersByVolume holds the owner of each created volume, writtenVolumes marks those written to, and listCallsByNode counts the
	// calls of Volumes for each node.
	ownersByVolume  map[string]disks.Owner
	writtenVolumes  map[string]bool
	listCallsByNode map[string]int
	// trash has the deleted volumes by handle. hasNoTrash makes the nodes run a release without one.
	trash            map[string]disks.TrashedVolume
	hasNoTrash       bool
	afterMoveToTrash func()
}

func newFakeNodes(free map[string]int64) *fakeNodes {
	h := &fakeNodes{freeBytesByNode: free, volumeSizesByNodeAndHandle: map[string]map[string]int64{}, unreachable: map[string]bool{}, dropsResponses: map[string]bool{}, poolDownByNode: map[string]bool{}, ownersByVolume: map[string]disks.Owner{}, writtenVolumes: map[string]bool{}, listCallsByNode: map[string]int{}}
	h.trash = map[string]disks.TrashedVolume{}
	for n := range free {
		h.volumeSizesByNodeAndHandle[n] = map[string]int64{}
	}
	return h
}

func (h *fakeNodes) withLock(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// volumesOnDisk lists all volumes as NODE:HANDLE.
func (h *fakeNodes) volumesOnDisk() (all []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for n, vs := range h.volumeSizesByNodeAndHandle {
		for v := range vs {
			all = append(all, n+":"+v)
		}
	}
	slices.Sort(all)
	return all
}

func (h *fakeNodes) Pools(_ context.Context, node string) ([]disks.Pool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unreachable[node] {
		return nil, errors.New("connection refused")
	}
	return []disks.Pool{{Name: disks.DefaultPool, Method: disks.Image, Capacity: 100 * gib, Free: h.freeBytesByNode[node], Largest: h.freeBytesByNode[node], Message: h.poolProblem}}, nil
}

func (h *fakeNodes) Volumes(_ context.Context, node string) (all []disks.VolumeInfo, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unreachable[node] {
		return nil, errors.New("connection refused")
	}
	h.listCallsByNode[node]++
	for handle, size := range h.volumeSizesByNodeAndHandle[node] {
		all = append(all, disks.VolumeInfo{Handle: handle, Size: size, FSType: "ext4", Owner: h.ownersByVolume[node+":"+handle], Blank: !h.writtenVolumes[node+":"+handle]})
	}
	return all, nil
}

func (h *fakeNodes) Call(_ context.Context, node, method string, request, answer proto.Message) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unreachable[node] {
		return errors.New("connection refused")
	}
	has := h.volumeSizesByNodeAndHandle[node]
	switch r := request.(type) {
	case *csi.CreateVolumeRequest:
		handle, size := disks.Handle(r.Parameters[disks.ParameterPool], r.Name), r.CapacityRange.RequiredBytes
		from := r.VolumeContentSource.GetVolume().GetVolumeId() + r.VolumeContentSource.GetSnapshot().GetSnapshotId()
		if _, ok := has[from]; from != "" && !ok {
			return status.Errorf(codes.NotFound, "node %s has nothing of the name %s", node, from)
		}
		if h.poolDownByNode[node] {
			return status.Errorf(codes.FailedPrecondition, "pool default of node %s: its disk is away", node)
		}
		if _, ok := has[handle]; !ok {
			if size > h.freeBytesByNode[node] {
				return status.Errorf(codes.ResourceExhausted, "pool default of node %s has %d GiB left, %d GiB are asked for", node, h.freeBytesByNode[node]/gib, size/gib)
			}
			has[handle], h.freeBytesByNode[node], h.createdVolumeCount = size, h.freeBytesByNode[node]-size, h.createdVolumeCount+1
			h.ownersByVolume[node+":"+handle] = disks.Owner{Cluster: r.Parameters[disks.ParameterCluster], Claim: r.Parameters[disks.ParameterNamespace] + "/" + r.Parameters[disks.ParameterClaim]}
		}
		answer.(*csi.CreateVolumeResponse).Volume = &csi.Volume{VolumeId: handle, CapacityBytes: size}
	case *csi.CreateSnapshotRequest:
		if _, ok := has[r.SourceVolumeId]; !ok {
			return status.Errorf(codes.NotFound, "node %s has no volume %s", node, r.SourceVolumeId)
		}
		handle := disks.Handle(disks.DefaultPool, r.Name)
		has[handle] = has[r.SourceVolumeId]
		answer.(*csi.CreateSnapshotResponse).Snapshot = &csi.Snapshot{SnapshotId: handle, SizeBytes: has[handle], ReadyToUse: true}
	case *csi.DeleteSnapshotRequest:
		delete(has, r.SnapshotId)
	case *csi.DeleteVolumeRequest:
		if h.poolDownByNode[node] {
			return status.Errorf(codes.FailedPrecondition, "pool default of node %s: its disk is away", node)
		}
		if method == disks.DeleteUntouched && h.writtenVolumes[node+":"+r.VolumeId] {
			return status.Errorf(codes.AlreadyExists, "volume %s may have been written to since it was made", r.VolumeId)
		}
		h.freeBytesByNode[node] += has[r.VolumeId]
		delete(has, r.VolumeId)
	case *csi.ControllerExpandVolumeRequest:
		more := r.CapacityRange.RequiredBytes - has[r.VolumeId]
		if more > h.freeBytesByNode[node] {
			return status.Errorf(codes.ResourceExhausted, "pool default of node %s has %d GiB left, %d GiB are asked for", node, h.freeBytesByNode[node]/gib, more/gib)
		}
		has[r.VolumeId], h.freeBytesByNode[node] = has[r.VolumeId]+more, h.freeBytesByNode[node]-more
		a := answer.(*csi.ControllerExpandVolumeResponse)
		a.CapacityBytes, a.NodeExpansionRequired = has[r.VolumeId], true
	default:
		return status.Error(codes.Unimplemented, method)
	}
	if h.dropsResponses[node] {
		return errors.New("connection reset by peer")
	}
	return nil
}

// diskCluster is a test cluster whose nodes have disks.
type diskCluster struct {
	*runtimetest.Cluster
	*fakeNodes
	t     *testing.T
	group *runtime.Group
	// snapshotClient serves the snapshot resources, or is nil.
	snapshotClient dynamic.Interface
}

func nodeObjects(name string) []apiruntime.Object {
	return []apiruntime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{disks.TopologyKey: name}},
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}},
		&storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{Name: disks.Driver, NodeID: name, TopologyKeys: []string{disks.TopologyKey}}}}},
	}
}

// newDiskCluster runs the PV binder and the disk provisioner against the fake nodes.
func newDiskCluster(t *testing.T, h *fakeNodes, objects ...apiruntime.Object) *diskCluster {
	t.Helper()
	return newDiskClusterWith(t, h, nil, objects...)
}

func newDiskClusterWith(t *testing.T, h *fakeNodes, custom dynamic.Interface, objects ...apiruntime.Object) *diskCluster {
	t.Helper()
	for _, n := range slices.Sorted(maps.Keys(h.freeBytesByNode)) {
		objects = append(objects, nodeObjects(n)...)
	}
	s := &diskCluster{Cluster: runtimetest.New(t, objects...), fakeNodes: h, t: t, snapshotClient: custom}
	s.Clock = runtimetest.NewClock(time.Now())
	s.startControllers()
	return s
}

func (s *diskCluster) startControllers() {
	s.group = s.Run(s.t, map[string]runtime.Builder{
		"persistentvolume": func(q runtime.Queue) (runtime.Controller, error) { return persistentvolume.New(s.Deps(), q) },
		"diskprovisioner": func(q runtime.Queue) (runtime.Controller, error) {
			return diskprovisioner.New(s.Deps(), q, s.fakeNodes, s.snapshotClient)
		},
	})
}

func newClaim(name, size string, change ...func(*corev1.PersistentVolumeClaim)) *corev1.PersistentVolumeClaim {
	c := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default", UID: types.UID("of-" + name)},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			StorageClassName: ptr.To("local"),
			Resources:        corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}},
		},
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimPending},
	}
	for _, f := range change {
		f(c)
	}
	return c
}

const selectedNodeKey = "volume.kubernetes.io/selected-node"

// withSelectedNode sets the selected-node annotation, as the scheduler does.
func withSelectedNode(node string) func(*corev1.PersistentVolumeClaim) {
	return func(c *corev1.PersistentVolumeClaim) {
		metav1.SetMetaDataAnnotation(&c.ObjectMeta, selectedNodeKey, node)
	}
}

func (s *diskCluster) getClaim(name string) *corev1.PersistentVolumeClaim {
	s.t.Helper()
	c, err := s.CoreV1().PersistentVolumeClaims("default").Get(s.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

func (s *diskCluster) createClaim(c *corev1.PersistentVolumeClaim) {
	s.t.Helper()
	if _, err := s.CoreV1().PersistentVolumeClaims("default").Create(s.t.Context(), c, metav1.CreateOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

// updateClaim updates a PVC and retries on errors.
func (s *diskCluster) updateClaim(name string, f func(*corev1.PersistentVolumeClaim)) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		c := s.getClaim(name)
		f(c)
		if _, err := s.CoreV1().PersistentVolumeClaims("default").Update(s.t.Context(), c, metav1.UpdateOptions{}); err != nil {
			return err.Error()
		}
		return ""
	})
}

func (s *diskCluster) deleteClaim(name string) {
	s.t.Helper()
	if err := s.CoreV1().PersistentVolumeClaims("default").Delete(s.t.Context(), name, metav1.DeleteOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *diskCluster) setNodeReady(node string, is corev1.ConditionStatus) {
	s.t.Helper()
	n, err := s.CoreV1().Nodes().Get(s.t.Context(), node, metav1.GetOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	n.Status.Conditions[0].Status = is
	if _, err := s.CoreV1().Nodes().UpdateStatus(s.t.Context(), n, metav1.UpdateOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

// waitBound waits until a PVC is bound, and returns its PV.
func (s *diskCluster) waitBound(name string) *corev1.PersistentVolume {
	s.t.Helper()
	var v *corev1.PersistentVolume
	runtimetest.Eventually(s.t, func() string {
		c := s.getClaim(name)
		if c.Status.Phase != corev1.ClaimBound {
			return fmt.Sprintf("claim %s is %s; events: %q", name, c.Status.Phase, s.Events.All())
		}
		var err error
		if v, err = s.CoreV1().PersistentVolumes().Get(s.t.Context(), c.Spec.VolumeName, metav1.GetOptions{}); err != nil {
			return err.Error()
		}
		return ""
	})
	return v
}

// waitSelectedNodeCleared waits until a PVC has no selected node.
func (s *diskCluster) waitSelectedNodeCleared(name string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		if n := s.getClaim(name).Annotations[selectedNodeKey]; n != "" {
			return fmt.Sprintf("node %s is still selected; events: %q", n, s.Events.All())
		}
		return ""
	})
}

// waitVolumes waits until exactly these volumes are on the nodes' disks and the same number of PVs exists.
func (s *diskCluster) waitVolumes(want ...string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		all, err := s.CoreV1().PersistentVolumes().List(s.t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		if got := s.volumesOnDisk(); !slices.Equal(got, want) || len(all.Items) != len(want) {
			return fmt.Sprintf("on the disks: %q, want %q; %d volumes in the API; events: %q", got, want, len(all.Items), s.Events.All())
		}
		return ""
	})
}

func (s *diskCluster) waitEvent(parts ...string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		for _, e := range s.Events.All() {
			if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(e, p) }) {
				return ""
			}
		}
		return fmt.Sprintf("no event with %q: %q", parts, s.Events.All())
	})
}

func (s *diskCluster) waitExplanation(name string, parts ...string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		waits, err := s.group.Explain("diskprovisioner", "default", name)
		if err != nil {
			return err.Error()
		}
		text := fmt.Sprint(waits)
		for _, p := range parts {
			if !strings.Contains(text, p) {
				return fmt.Sprintf("PVC %s: got explanation %q, want it to contain %q", name, text, p)
			}
		}
		return ""
	})
}
