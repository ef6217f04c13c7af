package attachdetach

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

var testVolume = attachable{persistent: "v", driver: "csi.example.com", handle: "h"}

// testCluster has nodes a and b, one ReadWriteOnce volume, and the controller.
type testCluster struct {
	*runtimetest.Cluster
	t *testing.T
}

func podOn(node string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "db-0", Namespace: "default"},
		Spec: corev1.PodSpec{NodeName: node, Volumes: []corev1.Volume{{Name: "data", VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "c"},
		}}}},
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}
}

// startCluster starts with the volume attached to node a for a pod there. If restored is set, the nodes are marked as
// restored from a snapshot.
func startCluster(t *testing.T, restored bool) testCluster {
	objects := []apiruntime.Object{
		podOn("a"),
		&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "v"}, Spec: corev1.PersistentVolumeSpec{
			AccessModes:            []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: testVolume.driver, VolumeHandle: testVolume.handle}},
			ClaimRef:               &corev1.ObjectReference{Namespace: "default", Name: "c", UID: "claim"},
		}},
		&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: "c", Namespace: "default", UID: "claim"},
			Spec: corev1.PersistentVolumeClaimSpec{VolumeName: "v"}, Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound}},
		&storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: attachmentName(testVolume.handle, testVolume.driver, "a")},
			Spec:   storagev1.VolumeAttachmentSpec{Attacher: testVolume.driver, NodeName: "a", Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: &testVolume.persistent}},
			Status: storagev1.VolumeAttachmentStatus{Attached: true}},
	}
	for _, name := range []string{"a", "b"} {
		n := nodeWith(true)
		if n.Name = name; name == "a" {
			n.Status.VolumesAttached = []corev1.AttachedVolume{{Name: testVolume.unique()}}
		}
		if restored {
			MarkRestored(n)
		}
		objects = append(objects, n)
	}
	c := testCluster{runtimetest.New(t, objects...), t}
	c.Run(t, map[string]runtime.Builder{"attachdetach": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q) }})
	return c
}

func (c testCluster) changeNode(name string, change func(*corev1.Node)) {
	c.t.Helper()
	runtimetest.Eventually(c.t, func() string {
		n, err := c.CoreV1().Nodes().Get(c.t.Context(), name, metav1.GetOptions{})
		if err == nil {
			change(n)
			_, err = c.CoreV1().Nodes().Update(c.t.Context(), n, metav1.UpdateOptions{})
		}
		if err != nil {
			return err.Error()
		}
		return ""
	})
}

func (c testCluster) reportVolumesInUse(node string, inUse ...corev1.UniqueVolumeName) {
	c.t.Helper()
	c.changeNode(node, func(n *corev1.Node) { n.Status.VolumesInUse = inUse })
}

// attachmentState simulates the CSI attacher, and returns the nodes with an attachment and those that may mount the volume.
func (c testCluster) attachmentState() string {
	ctx := c.t.Context()
	attachments, err := c.StorageV1().VolumeAttachments().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err.Error()
	}
	var attached, mayMount []string
	for _, va := range attachments.Items {
		attached = append(attached, va.Spec.NodeName)
		if !va.Status.Attached {
			va.Status.Attached = true
			if _, err := c.StorageV1().VolumeAttachments().UpdateStatus(ctx, &va, metav1.UpdateOptions{}); err != nil {
				return err.Error()
			}
		}
	}
	nodes, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err.Error()
	}
	for _, n := range nodes.Items {
		if len(n.Status.VolumesAttached) > 0 {
			mayMount = append(mayMount, n.Name)
		}
	}
	slices.Sort(attached)
	return fmt.Sprintf("attached %v, may mount %v", attached, mayMount)
}

// expectAttachmentState waits for a state, and checks that the controller stays in it.
func (c testCluster) expectAttachmentState(want string) {
	c.t.Helper()
	runtimetest.Eventually(c.t, func() string {
		if got := c.attachmentState(); got != want {
			return fmt.Sprintf("got %q, want %q", got, want)
		}
		return ""
	})
	c.Settle(c.t)
	if got := c.attachmentState(); got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestRestore_WaitsForMovedVolumeToBeUnmounted(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true)
	c.reportVolumesInUse("a")
	c.expectAttachmentState("attached [], may mount []") // b is cut off, though its restored status says Ready
	if got := fmt.Sprint(c.Events.All()); !strings.Contains(got, "have not reported which volumes they have mounted: b.") {
		t.Errorf("got events %s, want one that names node b", got)
	}
	c.reportVolumesInUse("b", testVolume.unique())
	c.expectAttachmentState("attached [b], may mount []")
	c.reportVolumesInUse("b")
	c.expectAttachmentState("attached [a], may mount [a]")
}

// Earlier releases of noded also report a volume as in use while they are still waiting for it.
func TestRestore_BlocksMountWhileTwoNodesReportVolume(t *testing.T) {
	t.Parallel()
	c := startCluster(t, true)
	c.reportVolumesInUse("a", testVolume.unique())
	c.expectAttachmentState("attached [a], may mount []")
	c.reportVolumesInUse("b", testVolume.unique())
	c.expectAttachmentState("attached [a b], may mount []")
	c.reportVolumesInUse("b")
	c.expectAttachmentState("attached [a], may mount [a]")
}

func TestRestore_NodeThatNeverReports(t *testing.T) {
	t.Parallel()
	for name, giveUp := range map[string]func(testCluster){
		"out of service": func(c testCluster) {
			c.changeNode("b", func(n *corev1.Node) {
				n.Spec.Taints = []corev1.Taint{{Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}}
			})
		},
		"deleted": func(c testCluster) {
			if err := c.CoreV1().Nodes().Delete(c.t.Context(), "b", metav1.DeleteOptions{}); err != nil {
				c.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, true)
			c.reportVolumesInUse("a")
			c.expectAttachmentState("attached [], may mount []")
			giveUp(c)
			c.expectAttachmentState("attached [a], may mount [a]")
		})
	}
}

// After a relist, a pod that was deleted and created again arrives as one update.
func TestPodUpdate_VolumeFollowsRecreatedPodToNewNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, false)
	c.expectAttachmentState("attached [a], may mount [a]")
	replacement := podOn("b")
	replacement.UID = "replacement"
	if err := c.Tracker().Update(corev1.SchemeGroupVersion.WithResource("pods"), replacement, "default"); err != nil {
		t.Fatal(err)
	}
	c.expectAttachmentState("attached [b], may mount [b]")
}

func TestCSIDriverDeletion_VolumeIsAttachedAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, false)
	driver, err := c.StorageV1().CSIDrivers().Create(t.Context(), &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: testVolume.driver},
		Spec: storagev1.CSIDriverSpec{AttachRequired: new(bool)}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	c.expectAttachmentState("attached [], may mount []")
	if err := c.StorageV1().CSIDrivers().Delete(t.Context(), driver.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	c.expectAttachmentState("attached [a], may mount [a]")
}
