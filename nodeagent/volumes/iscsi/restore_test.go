package iscsi

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/controllers/attachdetach"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// testNode is the iSCSI part of one node agent. The nodes of a test share the guest's kernel and its initiator.
type testNode struct {
	*Kind
	t             *testing.T
	name          string
	cluster       *runtimetest.Cluster
	pv            *v1.PersistentVolume
	onNotAttached func() // called when the node asks for the disk and the Node does not have it attached
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) reportVolumesInUse(ctx context.Context) (node *v1.Node, err error) {
	err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
		if node, err = n.cluster.CoreV1().Nodes().Get(ctx, n.name, metav1.GetOptions{}); err != nil {
			return err
		}
		if inUse := n.InUse(); !slices.Equal(inUse, node.Status.VolumesInUse) {
			node.Status.VolumesInUse = inUse
			node, err = n.cluster.CoreV1().Nodes().UpdateStatus(ctx, node, metav1.UpdateOptions{})
		}
		return err
	})
	if err == nil && len(node.Status.VolumesAttached) == 0 && n.onNotAttached != nil {
		n.onNotAttached()
	}
	return node, err
}

func (n *testNode) volume() *kind.Volume {
	v := newTestVolume(n.Kind, types.UID(n.name), nil)
	v.Source, v.PV = nil, n.pv
	return v
}

// appendNodeNameToDisk appends the node's name to a file on the disk, which it mounts first if the cluster allows that.
func (n *testNode) appendNodeNameToDisk(ctx context.Context) error {
	place, err := n.Mount(ctx, n.volume())
	if err != nil {
		return err
	}
	f, err := os.OpenFile(place.Path+"/writers", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(n.name)
	return errors.Join(err, f.Close())
}

// expectMountRefused checks that the node cannot mount the disk, before and after the controller has done its work.
func (n *testNode) expectMountRefused(when string) {
	n.t.Helper()
	for range 2 {
		ctx, cancel := context.WithCancel(n.t.Context())
		n.onNotAttached = cancel
		err := n.appendNodeNameToDisk(ctx)
		n.onNotAttached = nil
		cancel()
		if err == nil || !strings.Contains(err.Error(), "is not attached to this node yet") {
			n.t.Errorf("%s: node %s got %v, want to wait for the disk", when, n.name, err)
		}
		n.cluster.Settle(n.t)
	}
}

func (n *testNode) stop() {
	n.t.Helper()
	requireNoError(n.t, n.Release(n.t.Context(), types.UID(n.name)))
	_, err := n.reportVolumesInUse(n.t.Context())
	requireNoError(n.t, err)
}

func startCluster(t *testing.T, objects ...apiruntime.Object) *runtimetest.Cluster {
	c := runtimetest.New(t, objects...)
	c.Run(t, map[string]runtime.Builder{"attachdetach": func(q runtime.Queue) (runtime.Controller, error) { return attachdetach.New(c.Deps(), q) }})
	return c
}

// A pod moves from node a to node b after a snapshot. The snapshot is restored while b is cut off and keeps writing.
func TestKernelPodsAfterRestore_NeverTwoWriters(t *testing.T) {
	first := startKernelTarget(t, validSecret)
	if first == nil {
		return
	}
	ctx := t.Context()
	second := New(t.TempDir(), first.getSecret)
	second.timeouts = first.timeouts
	pv := &v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "v"}, Spec: v1.PersistentVolumeSpec{
		AccessModes:            []v1.PersistentVolumeAccessMode{v1.ReadWriteOnce},
		ClaimRef:               &v1.ObjectReference{Namespace: "ns", Name: "c", UID: "claim"},
		PersistentVolumeSource: v1.PersistentVolumeSource{ISCSI: iscsiVolumeSource(newTestVolume(first, "", chapSource(1)))},
	}}
	claim := &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "c", UID: "claim"},
		Spec: v1.PersistentVolumeClaimSpec{VolumeName: "v"}, Status: v1.PersistentVolumeClaimStatus{Phase: v1.ClaimBound}}
	podOn := func(node string) *v1.Pod {
		return &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "db-0", UID: types.UID(node)}, Spec: v1.PodSpec{NodeName: node,
			Volumes: []v1.Volume{{Name: "v", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}}}}}
	}
	a, b := &testNode{Kind: first, name: "a"}, &testNode{Kind: second, name: "b"}
	objects := []apiruntime.Object{pv, claim, podOn("a")}
	for _, n := range []*testNode{a, b} {
		n.t, n.pv, n.Cluster = t, pv, Cluster{Tell: n.reportVolumesInUse}
		objects = append(objects, &v1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: n.name, Annotations: map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true"}},
			Status:     v1.NodeStatus{Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}}}})
	}
	original := startCluster(t, objects...)
	a.cluster, b.cluster = original, original
	requireNoError(t, a.appendNodeNameToDisk(ctx))

	snapshot := []apiruntime.Object{pv, claim, podOn("a")}
	attachments, err := original.StorageV1().VolumeAttachments().List(ctx, metav1.ListOptions{})
	requireNoError(t, err)
	for i := range attachments.Items {
		snapshot = append(snapshot, &attachments.Items[i])
	}
	nodes, err := original.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	requireNoError(t, err)

	requireNoError(t, original.CoreV1().Pods("ns").Delete(ctx, "db-0", metav1.DeleteOptions{}))
	a.stop()
	_, err = original.CoreV1().Pods("ns").Create(ctx, podOn("b"), metav1.CreateOptions{})
	requireNoError(t, err)
	requireNoError(t, b.appendNodeNameToDisk(ctx))

	for i := range nodes.Items {
		attachdetach.MarkRestored(&nodes.Items[i])
		snapshot = append(snapshot, &nodes.Items[i])
	}
	a.cluster = startCluster(t, snapshot...)
	a.expectMountRefused("while b is cut off")
	requireNoError(t, b.appendNodeNameToDisk(ctx))

	b.cluster = a.cluster
	_, err = b.reportVolumesInUse(ctx)
	requireNoError(t, err)
	a.expectMountRefused("while the pod on b terminates")
	requireNoError(t, b.appendNodeNameToDisk(ctx))

	b.stop()
	requireNoError(t, a.appendNodeNameToDisk(ctx))
	got, err := os.ReadFile(a.volume().Dir + "/writers")
	if want := "abbba"; string(got) != want {
		t.Errorf("got writers %q, %v, want %q", got, err, want)
	}
	if a.stop(); len(hostLeftovers()) != 0 {
		t.Errorf("got %q left on the host, want nothing", hostLeftovers())
	}
}
