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

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func (r *fixture) lastPublishRequest() *spec.NodePublishVolumeRequest {
	r.t.Helper()
	p, ok := r.driver.Last("NodePublishVolume").(*spec.NodePublishVolumeRequest)
	if !ok {
		r.t.Fatal("got no NodePublishVolume call, want one")
	}
	return p
}

// An inline volume lives as long as its pod. The driver receives the pod information and tokens that its CSIDriver
// requests.
func TestMount_InlineVolume(t *testing.T) {
	yes := true
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) {
		s.PodInfoOnMount, s.ServiceAccountTokenInSecrets = &yes, &yes
		s.TokenRequests = []storagev1.TokenRequest{{Audience: "vault"}}
	}))
	if _, err := r.client.CoreV1().Secrets("ns").Create(t.Context(), &v1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "s"}, Data: map[string][]byte{"key": []byte("open")}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	v := &kind.Volume{Pod: podWithUID("a"), Name: "data", Source: &v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: driver, ReadOnly: &yes,
		VolumeAttributes: map[string]string{"x": "y"}, NodePublishSecretRef: &v1.LocalObjectReference{Name: "s"}}}}
	place := r.mustMountVolume(v)
	got := r.lastPublishRequest()
	if want := map[string]string{"x": "y", "csi.storage.k8s.io/pod.name": "pod-a", "csi.storage.k8s.io/pod.namespace": "ns", "csi.storage.k8s.io/pod.uid": "a",
		"csi.storage.k8s.io/serviceAccount.name": "default", "csi.storage.k8s.io/ephemeral": "true"}; !maps.Equal(got.VolumeContext, want) {
		t.Errorf("got volume context %v, want %v", got.VolumeContext, want)
	}
	if want := map[string]string{"key": "open", "csi.storage.k8s.io/serviceAccount.tokens": `{"vault":{"token":"token for vault","expirationTimestamp":null}}`}; !maps.Equal(got.Secrets, want) {
		t.Errorf("got secrets %v, want %v", got.Secrets, want)
	}
	if !got.Readonly || !place.ReadOnly || got.StagingTargetPath != "" {
		t.Errorf("got %+v and request %v, want a read-only volume without staging", place, got)
	}
	if len(v.Source.CSI.VolumeAttributes) != 1 {
		t.Error("Mount modified the pod's volume attributes")
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
}

func TestMount_UnsupportedLifecycleMode(t *testing.T) {
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) {
		s.VolumeLifecycleModes = []storagev1.VolumeLifecycleMode{storagev1.VolumeLifecyclePersistent}
	}))
	v := &kind.Volume{Pod: podWithUID("a"), Name: "data", Source: &v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: driver}}}
	if _, err := r.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), `volume mode "Ephemeral" not supported by driver csi.example.com (only supports ["Persistent"])`) {
		t.Error(err)
	}
	r.csiDriver = nil
	if _, err := r.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), "no CSIDriver object") {
		t.Error(err)
	}
}

// The driver applies the fsGroup if it has VOLUME_MOUNT_GROUP. Otherwise the node does, according to the fsGroupPolicy.
func TestMount_FSGroupPolicy(t *testing.T) {
	prerequisite.Root(t)
	policy := func(p storagev1.FSGroupPolicy) fixtureOption {
		return withCSIDriver(func(s *storagev1.CSIDriverSpec) { s.FSGroupPolicy = &p })
	}
	fsType := func(pv *v1.PersistentVolume) { pv.Spec.CSI.FSType = "ext4" }
	many := func(pv *v1.PersistentVolume) { pv.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadWriteMany} }
	byNode := withoutCapability(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP)
	for name, c := range map[string]struct {
		options []fixtureOption
		pv      []func(*v1.PersistentVolume)
		driver  string
		node    bool
	}{
		"applied by the driver":     {nil, nil, "2000", false},
		"File":                      {[]fixtureOption{byNode, policy(storagev1.FileFSGroupPolicy)}, nil, "", true},
		"None":                      {[]fixtureOption{byNode, policy(storagev1.NoneFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType}, "", false},
		"fsType set":                {[]fixtureOption{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType}, "", true},
		"fsType not set":            {[]fixtureOption{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, nil, "", false},
		"fsType set, ReadWriteMany": {[]fixtureOption{byNode, policy(storagev1.ReadWriteOnceWithFSTypeFSGroupPolicy)}, []func(*v1.PersistentVolume){fsType, many}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, c.options...)
			v, group := r.newPodVolume("a", "v", c.pv...), int64(2000)
			v.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: &group}
			place := r.mustMountVolume(v)
			if got := r.lastPublishRequest().VolumeCapability.GetMount().VolumeMountGroup; got != c.driver {
				t.Errorf("got volume mount group %q, want %q", got, c.driver)
			}
			if _, owned := r.fsGroupApplied.Load(place.Path); owned != c.node {
				t.Errorf("fsGroup applied by the node: got %t, want %t", owned, c.node)
			}
		})
	}
}

func TestMount_RawBlockVolume(t *testing.T) {
	prerequisite.LoopDevices(t)
	r := newFixture(t)
	a, b := r.newPodVolume("a", "v", setBlockMode), r.newPodVolume("b", "v", setBlockMode)
	place := r.mustMountVolume(a)
	if place.Path == r.mustMountVolume(b).Path || !place.Block {
		t.Errorf("got %+v, want a separate block device path for each pod", place)
	}
	r.restartNoded()
	r.mustMountVolume(a)
	if n := r.callCount("NodePublishVolume", "v"); n != 2 {
		t.Errorf("got %d publish calls, want 2", n)
	}
	r.mustReleasePodVolumes("a")
	if r.callCount("NodeUnstageVolume", "v") != 0 {
		t.Error("the volume was unstaged while another pod used it")
	}
	r.mustReleasePodVolumes("b")
	r.expectCleanedUp()
	if r.callCount("NodeUnstageVolume", "v") != 1 {
		t.Error("the volume was not unstaged exactly once after the last pod")
	}
}

// Some drivers leave files in the staging path of a block volume.
func TestRelease_RemovesFilesInBlockStagingPath(t *testing.T) {
	prerequisite.LoopDevices(t)
	r := newFixture(t)
	v := r.newPodVolume("a", "v", setBlockMode)
	r.mustMountVolume(v)
	r.writeTestData(r.stagingTarget(newVolume(v)) + "/image-meta.json")
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
}

func TestMount_ReadWriteOncePod(t *testing.T) {
	singlePod := func(pv *v1.PersistentVolume) {
		pv.Spec.AccessModes = []v1.PersistentVolumeAccessMode{v1.ReadWriteOncePod}
	}
	r := newFixture(t)
	a, b := r.newPodVolume("a", "v", singlePod), r.newPodVolume("b", "v", singlePod)
	r.mustMountVolume(a)
	if m := r.lastPublishRequest().VolumeCapability.AccessMode.Mode; m != spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		t.Errorf("got access mode %s, want SINGLE_NODE_SINGLE_WRITER", m)
	}
	if _, err := r.Mount(t.Context(), b); err == nil || !strings.Contains(err.Error(), "ReadWriteOncePod access mode and is already in use by another pod") {
		t.Errorf("second pod: got %v, want a ReadWriteOncePod error", err)
	}
	r.mustReleasePodVolumes("a")
	r.mustMountVolume(b)
}

// With requiresRepublish, Refresh publishes the volume again, and a failure leaves it mounted.
func TestRefresh_RequiresRepublish(t *testing.T) {
	yes := true
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) { s.RequiresRepublish = &yes }))
	v := r.newPodVolume("a", "v")
	r.writeTestData(r.mustMountVolume(v).Path + "/file")
	if err := r.Refresh(t.Context(), v); err != nil {
		t.Error(err)
	}
	if err := r.driver.Fail("NodePublishVolume", "Internal"); err != nil {
		t.Fatal(err)
	}
	if err := r.Refresh(t.Context(), v); err == nil {
		t.Error("got no error, want the injected failure")
	}
	if there, err := r.isPublished(newVolume(v)); !there || err != nil || r.callCount("NodePublishVolume", "v") != 3 {
		t.Errorf("got published %v, %v after %d calls, want true after 3", there, err, r.callCount("NodePublishVolume", "v"))
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
	r.expectDataIntact("v")
}

// createVolumeAttachment creates the VolumeAttachment, in place of the controller and the external-attacher.
func (r *fixture) createVolumeAttachment(volume string, attached bool) {
	r.t.Helper()
	ctx := context.Background()
	va := &storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: attachmentName(volume, driver, "n1")},
		Status: storagev1.VolumeAttachmentStatus{Attached: attached, AttachmentMetadata: map[string]string{"lun": "7"}}}
	if _, err := r.client.StorageV1().VolumeAttachments().Create(ctx, va, metav1.CreateOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

// addToVolumesAttached adds a volume to the Node's status.volumesAttached.
func (r *fixture) addToVolumesAttached(name v1.UniqueVolumeName) {
	r.t.Helper()
	r.statusMu.Lock()
	defer r.statusMu.Unlock()
	n := r.getNode()
	n.Status.VolumesAttached = []v1.AttachedVolume{{Name: name}}
	if _, err := r.client.CoreV1().Nodes().UpdateStatus(context.Background(), n, metav1.UpdateOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fixture) getNode() *v1.Node {
	n, err := r.client.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

// An attachable volume is in volumesInUse from before it is mounted until it is unstaged.
func TestMount_WaitsForAttachment(t *testing.T) {
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) { s.AttachRequired = nil }))
	v := r.newPodVolume("a", "v")
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := r.Mount(short, v); err == nil || !strings.Contains(err.Error(), "GET error for volume attachment") {
		t.Errorf("without a VolumeAttachment: got %v, want a GET error", err)
	}
	r.createVolumeAttachment("v", true)
	const name = v1.UniqueVolumeName("kubernetes.io/csi/csi.example.com^v")
	short, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := r.Mount(short, v); err == nil || r.callCount("NodeStageVolume", "v") > 0 {
		t.Error("the volume was staged before it was in volumesAttached")
	}
	if got := r.getNode().Status.VolumesInUse; len(got) > 0 {
		t.Errorf("volumesInUse is %v while the node only waits for the volume, want none", got)
	}
	r.addToVolumesAttached(name)
	r.mustMountVolume(v)
	if got := r.getNode().Status.VolumesInUse; !slices.Contains(got, name) {
		t.Errorf("volumesInUse is %v after the mount, want %s", got, name)
	}
	if got := r.lastPublishRequest().PublishContext; got["lun"] != "7" {
		t.Errorf("got publish context %v, want lun 7", got)
	}
	r.restartNoded()
	if in, err := r.InUse(); err != nil || !slices.Equal(in, []v1.UniqueVolumeName{name}) {
		t.Errorf("InUse after a restart: got %v, %v, want the mounted volume", in, err)
	}
	r.mustReleasePodVolumes("a")
	if in, err := r.InUse(); err != nil || len(in) > 0 {
		t.Errorf("InUse after Release: got %v, %v, want none", in, err)
	}
	r.expectCleanedUp()
}

// When a CSIDriver stops requiring attachment, its mounted volumes leave volumesInUse so that they can be detached.
func TestRefresh_AttachNoLongerRequired(t *testing.T) {
	r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) { s.AttachRequired = nil }))
	v := r.newPodVolume("a", "v")
	r.createVolumeAttachment("v", true)
	r.addToVolumesAttached("kubernetes.io/csi/csi.example.com^v")
	r.mustMountVolume(v)
	inUse := func() int {
		in, err := r.InUse()
		if err != nil {
			t.Fatal(err)
		}
		return len(in)
	}
	if err := r.Refresh(t.Context(), v); err != nil || inUse() != 1 {
		t.Errorf("with attachRequired: got %d in use, %v, want 1", inUse(), err)
	}
	no := false
	r.csiDriver.Spec.AttachRequired = &no
	if err := r.Refresh(t.Context(), v); err != nil || inUse() != 0 {
		t.Errorf("without attachRequired: got %d in use, %v, want 0", inUse(), err)
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
}

// When the attachment limit is reached, the CSINode is updated and the pod eventually fails.
func TestMount_AttachLimitReached(t *testing.T) {
	updatePeriod := int64(60)
	for name, c := range map[string]struct {
		updatePeriod *int64
		waited       time.Duration
		code         codes.Code
		unfit        bool
	}{
		"limit reached":             {&updatePeriod, 3 * time.Minute, codes.ResourceExhausted, true},
		"limit reached recently":    {&updatePeriod, 0, codes.ResourceExhausted, false},
		"other error":               {&updatePeriod, 3 * time.Minute, codes.Internal, false},
		"no periodic limit updates": {nil, 3 * time.Minute, codes.ResourceExhausted, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, withCSIDriver(func(s *storagev1.CSIDriverSpec) {
				s.AttachRequired, s.NodeAllocatableUpdatePeriodSeconds = nil, c.updatePeriod
			}))
			v := r.newPodVolume("a", "v")
			code := int32(c.code)
			va := &storagev1.VolumeAttachment{ObjectMeta: metav1.ObjectMeta{Name: attachmentName("v", driver, "n1")},
				Status: storagev1.VolumeAttachmentStatus{AttachError: &storagev1.VolumeError{Message: "no slot", ErrorCode: &code}}}
			if _, err := r.client.StorageV1().VolumeAttachments().Create(t.Context(), va, metav1.CreateOptions{}); err != nil {
				t.Fatal(err)
			}
			r.driver.Fit(3)
			r.addDesiredVolume(newVolume(v))
			r.desiredByVolumeKey[newVolume(v).key()].attachWaitStart = time.Now().Add(-c.waited)
			short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := r.Mount(short, v)
			var unfit *kind.NodeUnfitError
			if err == nil || !strings.Contains(err.Error(), "no slot") || errors.As(err, &unfit) != c.unfit {
				t.Errorf("got %T %v, want the attach error (fails the pod: %t)", err, err, c.unfit)
			}
			n, err := r.client.StorageV1().CSINodes().Get(t.Context(), "n1", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if a := n.Spec.Drivers[0].Allocatable; (a != nil && *a.Count == 3) != c.unfit {
				t.Errorf("got allocatable %v, want it updated to 3: %t", a, c.unfit)
			}
			r.mustReleasePodVolumes("a")
			r.expectCleanedUp()
		})
	}
}
