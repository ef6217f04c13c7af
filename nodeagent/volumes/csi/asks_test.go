package csi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func (r *rig) published() *spec.NodePublishVolumeRequest {
	r.t.Helper()
	p, ok := r.driver.Last("NodePublishVolume").(*spec.NodePublishVolumeRequest)
	if !ok {
		r.t.Fatal("nothing was published")
	}
	return p
}

// An inline volume lives as long as its pod; the driver hears of the pod what its CSIDriver asks for.
func TestInlineVolume(t *testing.T) {
	yes := true
	r := newRig(t, about(func(s *storagev1.CSIDriverSpec) {
		s.PodInfoOnMount, s.ServiceAccountTokenInSecrets = &yes, &yes
		s.TokenRequests = []storagev1.TokenRequest{{Audience: "vault"}}
	}))
	if _, err := r.client.CoreV1().Secrets("ns").Create(t.Context(), &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}, Data: map[string][]byte{"key": []byte("open")}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	v := &kind.Volume{Pod: podOf("a"), Name: "data", Source: &v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: driver, ReadOnly: &yes,
		VolumeAttributes: map[string]string{"x": "y"}, NodePublishSecretRef: &v1.LocalObjectReference{Name: "s"}}}}
	place := r.mount(v)
	got := r.published()
	if want := map[string]string{"x": "y", "csi.storage.k8s.io/pod.name": "pod-a", "csi.storage.k8s.io/pod.namespace": "ns", "csi.storage.k8s.io/pod.uid": "a",
		"csi.storage.k8s.io/serviceAccount.name": "default", "csi.storage.k8s.io/ephemeral": "true"}; !maps.Equal(got.VolumeContext, want) {
		t.Errorf("told %v", got.VolumeContext)
	}
	if want := map[string]string{"key": "open", "csi.storage.k8s.io/serviceAccount.tokens": `{"vault":{"token":"token for vault","expirationTimestamp":null}}`}; !maps.Equal(got.Secrets, want) {
		t.Errorf("secrets %v", got.Secrets)
	}
	if !got.Readonly || !place.ReadOnly || got.StagingTargetPath != "" {
		t.Errorf("%+v, published as %v", place, got)
	}
	if len(v.Source.CSI.VolumeAttributes) != 1 {
		t.Error("the pod was changed")
	}
	r.release("a")
	r.nothingLeft()
}

func TestLifecycleModes(t *testing.T) {
	r := newRig(t, about(func(s *storagev1.CSIDriverSpec) {
		s.VolumeLifecycleModes = []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}
	}))
	v := &kind.Volume{Pod: podOf("a"), Name: "data", Source: &v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: driver}}}
	if _, err := r.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), `volume mode "Ephemeral" not supported by driver csi.example.com (only supports ["Persistent"])`) {
		t.Error(err)
	}
	r.about = nil
	if _, err := r.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), "no CSIDriver object") {
		t.Error(err)
	}
}

// Who gives the files to the pod's group: the driver if it can, else the node as the driver's policy says.
func TestGroup(t *testing.T) {
	policy := func(p storagev1.FSGroupPolicy) option {
		return about(func(s *storagev1.CSIDriverSpec) { s.FSGroupPolicy = &p })
	}
	fsType := func(pv *v1.PersistentVolume) { pv.Spec.CSI.FSType = "ext4" }
	many := func(pv *v1.PersistentVolume) { pv.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadWriteMany} }
	byNode := without(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP)
	for name, c := range map[string]struct {
		options []option
		pv      []func(*v1.PersistentVolume)
		driver  string
		node    bool
	}{
		"the driver":                {nil, nil, "2000", false},
		"File":                      {[]option{byNode, policy(storagev1.FileFSGroupPolicy)}, nil, "", true},
		"None":                      {[]option{byNode, policy(storagev1.NoneFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType}, "", false},
		"with type":                 {[]option{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType}, "", true},
		"with type, but not given":  {[]option{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, nil, "", false},
		"with type, for many nodes": {[]option{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType, many}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, c.options...)
			v, group := r.volume("a", "v", c.pv...), int64(2000)
			v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
			place := r.mount(v)
			if got := r.published().VolumeCapability.GetMount().VolumeMountGroup; got != c.driver {
				t.Errorf("the driver is to give it to %q", got)
			}
			if _, owned := r.owned.Load(place.Path); owned != c.node {
				t.Errorf("the node gave it to the group: %v", owned)
			}
		})
	}
}

func TestDevice(t *testing.T) {
	r := newRig(t)
	a, b := r.volume("a", "v", device), r.volume("b", "v", device)
	place := r.mount(a)
	if place.Path == r.mount(b).Path || !place.Block {
		t.Errorf("%+v", place)
	}
	r.restart()
	r.mount(a)
	if n := r.calls("NodePublishVolume", "v"); n != 2 {
		t.Errorf("published %d times to two pods", n)
	}
	r.release("a")
	if r.calls("NodeUnstageVolume", "v") != 0 {
		t.Error("taken off the node under the other pod")
	}
	r.release("b")
	r.nothingLeft()
	if r.calls("NodeUnstageVolume", "v") != 1 {
		t.Error("not taken off the node")
	}
}

// Drivers keep files where they staged a device, and leave some behind.
func TestDriverLeavesFilesWhereADeviceWas(t *testing.T) {
	r := newRig(t)
	v := r.volume("a", "v", device)
	r.mount(v)
	r.write(r.stagingTarget(of(v)) + "/image-meta.json")
	r.release("a")
	r.nothingLeft()
}

func TestOnePodAlone(t *testing.T) {
	alone := func(pv *v1.PersistentVolume) {
		pv.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadWriteOncePod}
	}
	r := newRig(t)
	a, b := r.volume("a", "v", alone), r.volume("b", "v", alone)
	r.mount(a)
	if m := r.published().VolumeCapability.AccessMode.Mode; m != spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		t.Errorf("published as %s", m)
	}
	if _, err := r.Mount(t.Context(), b); err == nil || !strings.Contains(err.Error(), "ReadWriteOncePod access mode and is already in use by another pod") {
		t.Errorf("a second pod: %v", err)
	}
	r.release("a")
	r.mount(b)
}

// A driver that wants to hear of the pod again does, and what the pod has stays when that fails.
func TestPublishedAgain(t *testing.T) {
	yes := true
	r := newRig(t, about(func(s *storagev1.CSIDriverSpec) { s.RequiresRepublish = &yes }))
	v := r.volume("a", "v")
	r.write(r.mount(v).Path + "/file")
	if err := r.Refresh(t.Context(), v); err != nil {
		t.Error(err)
	}
	if err := r.driver.Fail("NodePublishVolume", "Internal"); err != nil {
		t.Fatal(err)
	}
	if err := r.Refresh(t.Context(), v); err == nil {
		t.Error("nothing went wrong")
	}
	if there, err := r.answered(of(v)); !there || err != nil || r.calls("NodePublishVolume", "v") != 3 {
		t.Errorf("the pod has it: %v, %v; published %d times", there, err, r.calls("NodePublishVolume", "v"))
	}
	r.release("a")
	r.nothingLeft()
	r.kept("v")
}

// attach does what the controller and the driver's attacher do.
func (r *rig) attach(volume string, attached bool) {
	r.t.Helper()
	ctx := context.Background()
	va := &storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: attachmentName(volume, driver, "n1")},
		Status: storagev1.VolumeAttachmentStatus{Attached: attached, AttachmentMetadata: map[string]string{"lun": "7"}}}
	if _, err := r.client.StorageV1().VolumeAttachments().Create(ctx, va, metav1.CreateOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

// listAttached has the Node's status list a volume as attached.
func (r *rig) listAttached(name v1.UniqueVolumeName) {
	r.t.Helper()
	r.status.Lock()
	defer r.status.Unlock()
	n := r.node()
	n.Status.VolumesAttached = []v1.AttachedVolume{{Name: name}}
	if _, err := r.client.CoreV1().Nodes().UpdateStatus(context.Background(), n, metav1.UpdateOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) node() *v1.Node {
	n, err := r.client.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

// A volume that must be attached is in use before it is mounted, and until it has left the node.
func TestAttached(t *testing.T) {
	r := newRig(t, about(func(s *storagev1.CSIDriverSpec) { s.AttachRequired = nil }))
	v := r.volume("a", "v")
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := r.Mount(short, v); err == nil || !strings.Contains(err.Error(), "GET error for volume attachment") {
		t.Errorf("without an attachment: %v", err)
	}
	r.attach("v", true)
	const name = v1.UniqueVolumeName("kubernetes.io/csi/csi.example.com^v")
	short, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := r.Mount(short, v); err == nil || r.calls("NodeStageVolume", "v") > 0 {
		t.Error("mounted before the controller said that it is attached")
	}
	if got := r.node().Status.VolumesInUse; len(got) > 0 {
		t.Errorf("volumesInUse is %v while the node only waits for the volume, want none", got)
	}
	r.listAttached(name)
	r.mount(v)
	if got := r.node().Status.VolumesInUse; !slices.Contains(got, name) {
		t.Errorf("volumesInUse is %v after the mount, want %s", got, name)
	}
	if got := r.published().PublishContext; got["lun"] != "7" {
		t.Errorf("published with %v", got)
	}
	r.restart()
	if in, err := r.InUse(); err != nil || !slices.Equal(in, []v1.UniqueVolumeName{name}) {
		t.Errorf("after a restart in use are %v, %v", in, err)
	}
	r.release("a")
	if in, err := r.InUse(); err != nil || len(in) > 0 {
		t.Errorf("in use are still %v, %v", in, err)
	}
	r.nothingLeft()
}

// A driver that was attaching, and is said to do without, has its volumes' attachments taken back while pods use them.
func TestAttachedNoMore(t *testing.T) {
	r := newRig(t, about(func(s *storagev1.CSIDriverSpec) { s.AttachRequired = nil }))
	v := r.volume("a", "v")
	r.attach("v", true)
	r.listAttached("kubernetes.io/csi/csi.example.com^v")
	r.mount(v)
	inUse := func() int {
		in, err := r.InUse()
		if err != nil {
			t.Fatal(err)
		}
		return len(in)
	}
	if err := r.Refresh(t.Context(), v); err != nil || inUse() != 1 {
		t.Errorf("while the driver attaches, %d are in use, %v", inUse(), err)
	}
	no := false
	r.about.Spec.AttachRequired = &no
	if err := r.Refresh(t.Context(), v); err != nil || inUse() != 0 {
		t.Errorf("when it does not, %d are in use, %v", inUse(), err)
	}
	r.release("a")
	r.nothingLeft()
}

// Where no more volumes can be attached, the cluster hears of it, and the pod fails in the end.
func TestNodeIsFull(t *testing.T) {
	every := int64(60)
	for name, c := range map[string]struct {
		every *int64
		waits time.Duration
		code  codes.Code
		unfit bool
	}{
		"full":                           {&every, 3 * time.Minute, codes.ResourceExhausted, true},
		"full since a moment":            {&every, 0, codes.ResourceExhausted, false},
		"another fault":                  {&every, 3 * time.Minute, codes.Internal, false},
		"the driver does not count anew": {nil, 3 * time.Minute, codes.ResourceExhausted, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, about(func(s *storagev1.CSIDriverSpec) {
				s.AttachRequired, s.NodeAllocatableUpdatePeriodSeconds = nil, c.every
			}))
			v := r.volume("a", "v")
			code := int32(c.code)
			va := &storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: attachmentName("v", driver, "n1")},
				Status: storagev1.VolumeAttachmentStatus{AttachError: &storagev1.VolumeError{Message: "no slot", ErrorCode: &code}}}
			if _, err := r.client.StorageV1().VolumeAttachments().Create(t.Context(), va, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			r.driver.Fit(3)
			r.want(of(v))
			r.wanted[of(v).key()].since = time.Now().Add(-c.waits)
			short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := r.Mount(short, v)
			var unfit *kind.Unfit
			if err == nil || !strings.Contains(err.Error(), "no slot") || errors.As(err, &unfit) != c.unfit {
				t.Errorf("%T %v", err, err)
			}
			n, err := r.client.StorageV1().CSINodes().Get(t.Context(), "n1", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if a := n.Spec.Drivers[0].Allocatable; (a != nil && *a.Count == 3) != c.unfit {
				t.Errorf("the cluster is told that %v volumes fit", a)
			}
			r.release("a")
			r.nothingLeft()
		})
	}
}
