package controllers

import (
	"context"
	"crypto/rand"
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
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controllers/persistentvolume"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/disks"
)

const gib = 1 << 30

// hosts are nodes with a pool each, behind diskprovisioner's door to them.
type hosts struct {
	mu      sync.Mutex
	free    map[string]int64
	volumes map[string]map[string]int64 // by node and handle
	// deaf nodes hear nothing; mute ones do what they hear, and their answers are lost.
	deaf, mute map[string]bool
	// sick ones make no volumes, as with a pool whose disk is away.
	sick map[string]bool
	made int
	// owners are those of the volumes that were made, used ones have been written to, and asked counts the looks at a
	// node's volumes.
	owners map[string]disks.Owner
	used   map[string]bool
	asked  map[string]int
}

func newHosts(free map[string]int64) *hosts {
	h := &hosts{free: free, volumes: map[string]map[string]int64{}, deaf: map[string]bool{}, mute: map[string]bool{}, sick: map[string]bool{}, owners: map[string]disks.Owner{}, used: map[string]bool{}, asked: map[string]int{}}
	for n := range free {
		h.volumes[n] = map[string]int64{}
	}
	return h
}

func (h *hosts) set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// on lists what there is, as NODE:HANDLE.
func (h *hosts) on() (all []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for n, vs := range h.volumes {
		for v := range vs {
			all = append(all, n+":"+v)
		}
	}
	slices.Sort(all)
	return all
}

func (h *hosts) Pools(_ context.Context, node string) ([]disks.Pool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.deaf[node] {
		return nil, errors.New("connection refused")
	}
	return []disks.Pool{{Name: disks.DefaultPool, Method: disks.Image, Capacity: 100 * gib, Free: h.free[node], Largest: h.free[node]}}, nil
}

func (h *hosts) Volumes(_ context.Context, node string) (all []disks.Listed, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.deaf[node] {
		return nil, errors.New("connection refused")
	}
	h.asked[node]++
	for handle, size := range h.volumes[node] {
		all = append(all, disks.Listed{Handle: handle, Size: size, FSType: "ext4", Owner: h.owners[node+":"+handle], Blank: !h.used[node+":"+handle]})
	}
	return all, nil
}

func (h *hosts) Call(_ context.Context, node, method string, request, answer proto.Message) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.deaf[node] {
		return errors.New("connection refused")
	}
	has := h.volumes[node]
	switch r := request.(type) {
	case *csi.CreateVolumeRequest:
		handle, size := disks.Handle(r.Parameters[disks.ParameterPool], r.Name), r.CapacityRange.RequiredBytes
		from := r.VolumeContentSource.GetVolume().GetVolumeId() + r.VolumeContentSource.GetSnapshot().GetSnapshotId()
		if _, ok := has[from]; from != "" && !ok {
			return status.Errorf(codes.NotFound, "node %s has nothing of the name %s", node, from)
		}
		if h.sick[node] {
			return status.Errorf(codes.FailedPrecondition, "pool default of node %s: its disk is away", node)
		}
		if _, ok := has[handle]; !ok {
			if size > h.free[node] {
				return status.Errorf(codes.ResourceExhausted, "pool default of node %s has %d GiB left, %d GiB are asked for", node, h.free[node]/gib, size/gib)
			}
			has[handle], h.free[node], h.made = size, h.free[node]-size, h.made+1
			h.owners[node+":"+handle] = disks.Owner{Cluster: r.Parameters[disks.ParameterCluster], Claim: r.Parameters[disks.ParameterNamespace] + "/" + r.Parameters[disks.ParameterClaim]}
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
		if h.sick[node] {
			return status.Errorf(codes.FailedPrecondition, "pool default of node %s: its disk is away", node)
		}
		if method == disks.DeleteUntouched && h.used[node+":"+r.VolumeId] {
			return status.Errorf(codes.AlreadyExists, "volume %s may have been written to since it was made", r.VolumeId)
		}
		h.free[node] += has[r.VolumeId]
		delete(has, r.VolumeId)
	case *csi.ControllerExpandVolumeRequest:
		more := r.CapacityRange.RequiredBytes - has[r.VolumeId]
		if more > h.free[node] {
			return status.Errorf(codes.ResourceExhausted, "pool default of node %s has %d GiB left, %d GiB are asked for", node, h.free[node]/gib, more/gib)
		}
		has[r.VolumeId], h.free[node] = has[r.VolumeId]+more, h.free[node]-more
		a := answer.(*csi.ControllerExpandVolumeResponse)
		a.CapacityBytes, a.NodeExpansionRequired = has[r.VolumeId], true
	default:
		return status.Error(codes.Unimplemented, method)
	}
	if h.mute[node] {
		return errors.New("connection reset by peer")
	}
	return nil
}

// site is a cluster whose nodes have disks.
type site struct {
	*runtimetest.Cluster
	*hosts
	t     *testing.T
	group *runtime.Group
	// custom has the kinds of snapshots, or is nil.
	custom dynamic.Interface
}

func ofNode(name string) []apiruntime.Object {
	return []apiruntime.Object{
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{disks.TopologyKey: name}},
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}},
		&storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{Name: disks.Driver, NodeID: name, TopologyKeys: []string{disks.TopologyKey}}}}},
	}
}

// newSite runs the controllers that give claims their volumes, on nodes with so much room.
func newSite(t *testing.T, h *hosts, objects ...apiruntime.Object) *site {
	t.Helper()
	return newSiteWith(t, h, nil, objects...)
}

func newSiteWith(t *testing.T, h *hosts, custom dynamic.Interface, objects ...apiruntime.Object) *site {
	t.Helper()
	for _, n := range slices.Sorted(maps.Keys(h.free)) {
		objects = append(objects, ofNode(n)...)
	}
	s := &site{Cluster: runtimetest.New(t, objects...), hosts: h, t: t, custom: custom}
	s.Clock = runtimetest.NewClock(time.Now())
	s.run()
	return s
}

func (s *site) run() {
	s.group = s.Run(s.t, map[string]runtime.Builder{
		"persistentvolume": func(q runtime.Queue) (runtime.Controller, error) { return persistentvolume.New(s.Deps(), q) },
		"diskprovisioner": func(q runtime.Queue) (runtime.Controller, error) {
			return diskprovisioner.New(s.Deps(), q, s.hosts, s.custom)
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

const selected = "volume.kubernetes.io/selected-node"

// on has the scheduler's choice.
func on(node string) func(*corev1.PersistentVolumeClaim) {
	return func(c *corev1.PersistentVolumeClaim) { metav1.SetMetaDataAnnotation(&c.ObjectMeta, selected, node) }
}

func (s *site) claim(name string) *corev1.PersistentVolumeClaim {
	s.t.Helper()
	c, err := s.CoreV1().PersistentVolumeClaims("default").Get(s.t.Context(), name, metav1.GetOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

func (s *site) create(c *corev1.PersistentVolumeClaim) {
	s.t.Helper()
	if _, err := s.CoreV1().PersistentVolumeClaims("default").Create(s.t.Context(), c, metav1.CreateOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

// change updates a claim as people and the scheduler do.
func (s *site) change(name string, f func(*corev1.PersistentVolumeClaim)) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		c := s.claim(name)
		f(c)
		if _, err := s.CoreV1().PersistentVolumeClaims("default").Update(s.t.Context(), c, metav1.UpdateOptions{}); err != nil {
			return err.Error()
		}
		return ""
	})
}

func (s *site) remove(name string) {
	s.t.Helper()
	if err := s.CoreV1().PersistentVolumeClaims("default").Delete(s.t.Context(), name, metav1.DeleteOptions{}); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) ready(node string, is corev1.ConditionStatus) {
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

// bound waits until a claim has its volume, and returns it.
func (s *site) bound(name string) *corev1.PersistentVolume {
	s.t.Helper()
	var v *corev1.PersistentVolume
	runtimetest.Eventually(s.t, func() string {
		c := s.claim(name)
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

// unselected waits until a claim has lost its node.
func (s *site) unselected(name string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		if n := s.claim(name).Annotations[selected]; n != "" {
			return fmt.Sprintf("node %s is still selected; events: %q", n, s.Events.All())
		}
		return ""
	})
}

// left waits until exactly these volumes are on the nodes' disks, and as many objects stand for them.
func (s *site) left(want ...string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		all, err := s.CoreV1().PersistentVolumes().List(s.t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		if got := s.on(); !slices.Equal(got, want) || len(all.Items) != len(want) {
			return fmt.Sprintf("on the disks: %q, want %q; %d volumes in the API; events: %q", got, want, len(all.Items), s.Events.All())
		}
		return ""
	})
}

func (s *site) told(parts ...string) {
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

func (s *site) waits(name string, parts ...string) {
	s.t.Helper()
	runtimetest.Eventually(s.t, func() string {
		waits, err := s.group.Explain("diskprovisioner", "default", name)
		if err != nil {
			return err.Error()
		}
		text := fmt.Sprint(waits)
		for _, p := range parts {
			if !strings.Contains(text, p) {
				return fmt.Sprintf("claim %s waits for %q, which does not say %q", name, text, p)
			}
		}
		return ""
	})
}

func TestClaimGetsAVolumeOnItsPodsNode(t *testing.T) {
	t.Parallel()
	s := newSite(t, newHosts(map[string]int64{"a": 10 * gib, "b": 10 * gib}))
	runtimetest.Eventually(t, func() string {
		class, err := s.StorageV1().StorageClasses().Get(t.Context(), "local", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if class.Annotations["storageclass.kubernetes.io/is-default-class"] != "true" || !*class.AllowVolumeExpansion {
			t.Fatalf("the class is not what charts need: %+v", class)
		}
		if d, err := s.StorageV1().CSIDrivers().Get(t.Context(), disks.Driver, metav1.GetOptions{}); err != nil || *d.Spec.AttachRequired || !*d.Spec.StorageCapacity {
			return fmt.Sprintf("driver %+v: %v", d, err)
		}
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 2 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	// It names no class: the default one is written into it, as into any that waited for one.
	s.create(newClaim("data", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = nil }))
	s.change("data", on("b"))
	v := s.bound("data")
	if got := v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values; !slices.Equal(got, []string{"b"}) {
		t.Errorf("the volume is bound to nodes %q", got)
	}
	if got := v.Spec.Capacity.Storage().Value(); got != gib || v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete || len(v.Finalizers) == 0 {
		t.Errorf("the volume is not what was asked for: %+v", v)
	}
	s.left("b:default/pvc-of-data")
	s.remove("data")
	s.left()
}

func TestFullNodeLosesTheClaim(t *testing.T) {
	t.Parallel()
	h := newHosts(map[string]int64{"a": 10 * gib, "b": 20 * gib})
	s := newSite(t, h)
	h.set(func() { h.free["a"] = 3 * gib }) // since it was asked
	s.create(newClaim("data", "8Gi", on("a")))
	s.unselected("data")
	s.told("ProvisioningFailed", "pool default of node a has 3 GiB left, 8 GiB are asked for")
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		for _, k := range all.Items {
			if k.NodeTopology.MatchLabels[disks.TopologyKey] == "a" && k.MaximumVolumeSize.Value() != 3*gib {
				return "the scheduler is told that node a has " + k.MaximumVolumeSize.String()
			}
		}
		return ""
	})
	s.change("data", on("b"))
	s.bound("data")
	s.left("b:default/pvc-of-data-1")
}

func TestLostAnswerMakesNoSecondVolume(t *testing.T) {
	h := newHosts(map[string]int64{"a": 10 * gib})
	h.mute["a"] = true
	s := newSite(t, h)
	s.create(newClaim("data", "1Gi", on("a")))
	s.told("ProvisioningFailed", "connection reset")
	h.set(func() { h.mute["a"] = false })
	s.bound("data")
	if s.made != 1 {
		t.Errorf("%d volumes were made", s.made)
	}
}

// TestLeaderDiesBetweenSteps begins with what an earlier leader left of each step.
func TestLeaderDiesBetweenSteps(t *testing.T) {
	h := newHosts(map[string]int64{"a": 9 * gib, "b": 10 * gib})
	h.volumes["a"]["default/pvc-of-made"] = gib // no volume in the API yet
	h.volumes["a"]["default/pvc-of-left"] = gib // a volume that stands for it, and the claim not moved on yet
	ref := &corev1.ObjectReference{Kind: "PersistentVolumeClaim", Namespace: "default", Name: "left", UID: "left-behind"}
	old := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: "pvc-of-left", Finalizers: []string{"external-provisioner.volume.kubernetes.io/finalizer"}, Annotations: map[string]string{"pv.kubernetes.io/provisioned-by": disks.Driver}},
		Spec: corev1.PersistentVolumeSpec{
			ClaimRef: ref, Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}, StorageClassName: "local",
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}, PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: disks.Driver, VolumeHandle: "default/pvc-of-left"}},
			NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{
				MatchExpressions: []corev1.NodeSelectorRequirement{{Key: disks.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{"a"}}}}}}},
		},
	}
	h.deaf["a"] = true
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: disks.Driver, VolumeBindingMode: ptr.To(storagev1.VolumeBindingWaitForFirstConsumer)}
	s := newSite(t, h, class, newClaim("made", "1Gi", on("a")), newClaim("left", "1Gi", on("a")), old)
	s.unselected("left")
	h.set(func() { h.deaf["a"] = false })
	s.bound("made")
	s.change("left", on("a"))
	s.bound("left")
	s.left("a:default/pvc-of-left-1", "a:default/pvc-of-made")
}

// TestNodeGoesWhileItIsAsked: the claim gets its volume elsewhere, and what the node may have made goes when it is back.
func TestNodeGoesWhileItIsAsked(t *testing.T) {
	h := newHosts(map[string]int64{"a": 10 * gib, "b": 10 * gib})
	h.mute["a"] = true
	s := newSite(t, h)
	s.create(newClaim("data", "1Gi", on("a")))
	s.told("connection reset")
	h.set(func() { h.deaf["a"] = true })
	s.ready("a", corev1.ConditionUnknown)
	s.Clock.(*runtimetest.Clock).Step(2 * time.Minute)
	s.unselected("data")
	s.change("data", on("b"))
	v := s.bound("data")
	if v.Name != "pvc-of-data-1" {
		t.Errorf("the second attempt's volume is %s", v.Name)
	}
	s.left("a:default/pvc-of-data", "b:default/pvc-of-data-1")
	h.set(func() { h.deaf["a"], h.mute["a"], h.sick["a"] = false, false, true })
	s.ready("a", corev1.ConditionTrue)
	s.told("VolumeFailedDelete", "its disk is away") // which does not say that the volume holds data
	h.set(func() { h.sick["a"] = false })
	s.left("b:default/pvc-of-data-1")
}

func TestClaimDeletedWhileItsVolumeIsMade(t *testing.T) {
	h := newHosts(map[string]int64{"a": 10 * gib})
	h.mute["a"] = true
	s := newSite(t, h)
	s.create(newClaim("data", "1Gi", on("a")))
	s.told("connection reset")
	s.remove("data")
	h.set(func() { h.mute["a"] = false })
	s.left()
}

func TestVolumeOfANodeThatIsGone(t *testing.T) {
	h := newHosts(map[string]int64{"a": 10 * gib})
	s := newSite(t, h)
	s.create(newClaim("data", "1Gi", on("a")))
	v := s.bound("data")
	if err := s.CoreV1().Nodes().Delete(t.Context(), "a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.waits("data", "node a, which is gone and has its data")
	s.remove("data")
	s.told("VolumeFailedDelete", "node a is gone", "kubectl delete pv "+v.Name)
	s.Clock.(*runtimetest.Clock).Step(25 * time.Hour)
	// Its next change brings it back at once, which in life a timer does.
	runtimetest.Eventually(t, func() string {
		now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return ""
		}
		now.Spec.PersistentVolumeReclaimPolicy = map[corev1.PersistentVolumeReclaimPolicy]corev1.PersistentVolumeReclaimPolicy{
			corev1.PersistentVolumeReclaimDelete: corev1.PersistentVolumeReclaimRetain, corev1.PersistentVolumeReclaimRetain: corev1.PersistentVolumeReclaimDelete,
		}[now.Spec.PersistentVolumeReclaimPolicy]
		_, err = s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{})
		return fmt.Sprintf("volume %s is still there (%v)", v.Name, err)
	})
	s.told("VolumeForgotten", "node a is gone")
}

// A node that registers anew may be ready at once: what waited for it to be deleted there does not wait on.
func TestVolumeIsDeletedWhenItsNodeIsBack(t *testing.T) {
	h := newHosts(map[string]int64{"a": 10 * gib})
	s := newSite(t, h)
	s.create(newClaim("data", "1Gi", on("a")))
	v := s.bound("data")
	node, err := s.CoreV1().Nodes().Get(t.Context(), "a", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.CoreV1().Nodes().Delete(t.Context(), "a", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	s.remove("data")
	s.told("VolumeFailedDelete", "node a is gone", v.Name)
	node.ResourceVersion = ""
	if _, err := s.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.left()
}

func TestImmediateBindingTakesTheNodeWithMostRoom(t *testing.T) {
	t.Parallel()
	class := &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "now"}, Provisioner: disks.Driver}
	s := newSite(t, newHosts(map[string]int64{"a": 2 * gib, "b": 9 * gib, "c": 5 * gib}), class)
	now := func(c *corev1.PersistentVolumeClaim) { c.Spec.StorageClassName = ptr.To("now") }
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 6 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	s.create(newClaim("data", "1Gi", now))
	s.bound("data")
	s.left("b:default/pvc-of-data")
	s.create(newClaim("large", "12Gi", now))
	s.told("ProvisioningFailed", "no node has 12 GiB in its pool default", "c has 5 GiB, 7 GiB too little", "a has 2 GiB, 10 GiB too little")
	s.waits("large", "no node has 12 GiB in its pool default")
}

func TestPodWithoutRoomIsToldWhatIsMissing(t *testing.T) {
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "db-0", Namespace: "default"},
		Spec:       corev1.PodSpec{Volumes: []corev1.Volume{{Name: "d", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}},
		Status: corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable}}},
	}
	s := newSite(t, newHosts(map[string]int64{"a": 3 * gib}), pod)
	runtimetest.Eventually(t, func() string {
		all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(all.Items) != 1 {
			return fmt.Sprintf("%d capacities: %v", len(all.Items), err)
		}
		return ""
	})
	s.create(newClaim("data", "8Gi"))
	s.waits("data", "no node has 8 GiB in its pool default: a has 3 GiB, 5 GiB too little")
	s.told("claim data: no node has 8 GiB in its pool default: a has 3 GiB, 5 GiB too little")
}

func TestClaimsThatOneHostCannotMeet(t *testing.T) {
	s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}))
	s.create(newClaim("shared", "1Gi", on("a"), func(c *corev1.PersistentVolumeClaim) {
		c.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	}))
	s.told("ProvisioningFailed", "ReadWriteMany is not possible", "disk of one host")
	s.waits("shared", "ReadWriteMany is not possible")
	s.create(newClaim("labelled", "1Gi", on("a"), func(c *corev1.PersistentVolumeClaim) { c.Spec.Selector = &metav1.LabelSelector{} }))
	s.told("ProvisioningFailed", "a claim with a selector")
	// Their pod comes later, and is where people look.
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: "default", UID: "of-web"}, Status: corev1.PodStatus{Phase: corev1.PodPending}}
	for _, name := range []string{"shared", "labelled"} {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}})
	}
	if _, err := s.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.told("claim shared: ReadWriteMany is not possible")
	s.told("claim labelled: a claim with a selector")
	// Once each, however often the claims are looked at.
	for _, name := range []string{"shared", "labelled", "shared", "labelled"} {
		s.change(name, func(c *corev1.PersistentVolumeClaim) {
			metav1.SetMetaDataAnnotation(&c.ObjectMeta, "looked", rand.Text())
		})
	}
	s.create(newClaim("last", "1Gi", on("a")))
	s.bound("last")
	if all := s.Events.All(); len(slices.DeleteFunc(all, func(e string) bool {
		return !strings.Contains(e, "claim shared: ") && !strings.Contains(e, "claim labelled: ")
	})) != 2 {
		t.Errorf("events: %q", s.Events.All())
	}
	if s.made != 1 {
		t.Errorf("%d volumes were made", s.made)
	}
}

func TestRetainedVolumeIsBoundAgainByHand(t *testing.T) {
	s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}))
	s.create(newClaim("data", "1Gi", on("a")))
	v := s.bound("data")
	v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	update := func(f func(*corev1.PersistentVolume)) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			f(now)
			if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{}); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	is := func(phase corev1.PersistentVolumePhase, guarded bool) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
			if err != nil {
				return err.Error()
			}
			if now.Status.Phase != phase || len(now.Finalizers) > 0 != guarded {
				return fmt.Sprintf("the volume is %s, with finalizers %q", now.Status.Phase, now.Finalizers)
			}
			return ""
		})
	}
	update(func(v *corev1.PersistentVolume) {
		v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	})
	is(corev1.VolumeBound, false)
	s.remove("data")
	is(corev1.VolumeReleased, false)
	update(func(v *corev1.PersistentVolume) { v.Spec.ClaimRef = nil })
	s.create(newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = v.Name }))
	s.bound("again")
	update(func(v *corev1.PersistentVolume) {
		v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	})
	is(corev1.VolumeBound, true)
	s.left("a:default/pvc-of-data")
	s.remove("again")
	s.left()
}

// TestVolumeIsSavedByHand: who gives a released volume to another claim may write at once that it is deleted with that
// one. Its phase says only later that it is not released any more.
func TestVolumeIsSavedByHand(t *testing.T) {
	t.Parallel()
	for name, save := range map[string]func(*corev1.PersistentVolume, *corev1.PersistentVolumeClaim){
		"freed": func(v *corev1.PersistentVolume, _ *corev1.PersistentVolumeClaim) { v.Spec.ClaimRef = nil },
		"given": func(v *corev1.PersistentVolume, c *corev1.PersistentVolumeClaim) {
			v.Spec.ClaimRef = &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: c.Namespace, Name: c.Name, UID: c.UID}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}))
			s.create(newClaim("data", "1Gi", on("a")))
			v := s.bound("data")
			update := func(f func(*corev1.PersistentVolume)) {
				t.Helper()
				runtimetest.Eventually(t, func() string {
					now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
					if err != nil {
						t.Fatal(err)
					}
					f(now)
					if _, err := s.CoreV1().PersistentVolumes().Update(t.Context(), now, metav1.UpdateOptions{}); err != nil {
						return err.Error()
					}
					return ""
				})
			}
			update(func(v *corev1.PersistentVolume) {
				v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
			})
			s.remove("data")
			runtimetest.Eventually(t, func() string {
				now, err := s.CoreV1().PersistentVolumes().Get(t.Context(), v.Name, metav1.GetOptions{})
				if err != nil || now.Status.Phase != corev1.VolumeReleased {
					return fmt.Sprintf("the volume is %s, %v", now.Status.Phase, err)
				}
				return ""
			})
			again := newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = v.Name })
			s.create(again)
			update(func(v *corev1.PersistentVolume) {
				save(v, again)
				v.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
			})
			s.bound("again")
			s.left("a:default/pvc-of-data")
		})
	}
}

// TestTwoObjectsOfOneVolume: the data goes with the last of them.
func TestTwoObjectsOfOneVolume(t *testing.T) {
	t.Parallel()
	s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}))
	s.create(newClaim("data", "1Gi", on("a")))
	v := s.bound("data")
	other := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "saved", UID: "saved"}, Spec: *v.Spec.DeepCopy()}
	other.Spec.ClaimRef = nil
	if _, err := s.CoreV1().PersistentVolumes().Create(t.Context(), other, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.create(newClaim("again", "1Gi", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "saved" }))
	s.bound("again")
	s.remove("data")
	s.left("a:default/pvc-of-data")
	s.remove("again")
	s.left()
}

func TestClaimGrowsOnItsNode(t *testing.T) {
	t.Parallel()
	s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}))
	s.create(newClaim("data", "1Gi", on("a")))
	s.bound("data")
	ask := func(size string) {
		s.change("data", func(c *corev1.PersistentVolumeClaim) {
			c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(size)
		})
	}
	ask("40Gi")
	s.told("VolumeResizeFailed", "pool default of node a has 9 GiB left, 39 GiB are asked for")
	s.waits("data", "pool default of node a has 9 GiB left")
	ask("4Gi")
	runtimetest.Eventually(t, func() string {
		c := s.claim("data")
		v, err := s.CoreV1().PersistentVolumes().Get(t.Context(), c.Spec.VolumeName, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		at := c.Status.AllocatedResourceStatuses[corev1.ResourceStorage]
		if v.Spec.Capacity.Storage().Value() != 4*gib || at != corev1.PersistentVolumeClaimNodeResizePending || len(c.Status.Conditions) != 1 ||
			c.Status.Conditions[0].Type != corev1.PersistentVolumeClaimFileSystemResizePending || c.Status.Capacity.Storage().Value() != gib {
			return fmt.Sprintf("the volume has %s, the claim's status is %+v", v.Spec.Capacity.Storage(), c.Status)
		}
		return ""
	})
}

// TestClassOfAnUpgradedCluster: what people have set up stays as it is.
func TestClassOfAnUpgradedCluster(t *testing.T) {
	isDefault := map[string]string{"storageclass.kubernetes.io/is-default-class": "true"}
	byHand := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "by-hand"}, Status: corev1.PersistentVolumeStatus{Phase: corev1.VolumeAvailable}}
	for name, c := range map[string]struct {
		there    []apiruntime.Object
		class    string
		standard bool
	}{
		"nothing there":           {nil, "local", true},
		"their own default class": {[]apiruntime.Object{&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "nfs", Annotations: isDefault}, Provisioner: "nfs.csi.k8s.io"}}, "local", false},
		"volumes made by hand":    {[]apiruntime.Object{byHand}, "local", false},
		"their own class local":   {[]apiruntime.Object{&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: "local"}, Provisioner: "kubernetes.io/no-provisioner"}}, "local-default", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, newHosts(map[string]int64{"a": 10 * gib}), c.there...)
			runtimetest.Eventually(t, func() string {
				class, err := s.StorageV1().StorageClasses().Get(t.Context(), c.class, metav1.GetOptions{})
				if err != nil {
					return err.Error()
				}
				if got := class.Annotations["storageclass.kubernetes.io/is-default-class"] == "true"; got != c.standard || class.Provisioner != disks.Driver {
					t.Errorf("class %s by %s is the default: %t", class.Name, class.Provisioner, got)
				}
				return ""
			})
		})
	}
}
