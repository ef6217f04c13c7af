package diskprovisioner

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

const mib = 1 << 20

// fixture is a controller that a test drives key by key, with caches that the test fills. It stands in
// for the nodes too.
type fixture struct {
	runtime.Controller
	t              *testing.T
	cluster        *runtimetest.Cluster
	clock          *runtimetest.Clock
	snapshotClient *fake.FakeDynamicClient
	restorer       fakeRestorer
	pools          []disks.Pool
	volumes        []disks.VolumeInfo
	// created is the last request to create a volume.
	created   *csi.CreateVolumeRequest
	onCSICall func(method string, answer proto.Message) error
}

func (f *fixture) Pools(context.Context, string) ([]disks.Pool, error)         { return f.pools, nil }
func (f *fixture) Volumes(context.Context, string) ([]disks.VolumeInfo, error) { return f.volumes, nil }
func (f *fixture) Call(_ context.Context, _, method string, request, answer proto.Message) error {
	if create, ok := request.(*csi.CreateVolumeRequest); ok {
		f.created = create
	}
	if f.onCSICall == nil {
		return errors.New("unexpected call of " + method)
	}
	return f.onCSICall(method, answer)
}

// Trash reports each change to onCSICall.
func (f *fixture) Trash(string) disks.Trash { return fixtureTrash{fixture: f} }

type fixtureTrash struct {
	missingCephTrash
	*fixture
}

func (f fixtureTrash) MoveToTrash(ctx context.Context, _ string, _ disks.Binding) error {
	return f.Call(ctx, "", disks.ActionMoveToTrash, nil, nil)
}

// newFixture has the class "local", and nodes with so many free bytes.
func newFixture(t *testing.T, free map[string]int64) *fixture {
	t.Helper()
	f := &fixture{t: t, cluster: runtimetest.New(t), clock: runtimetest.NewClock(time.Now())}
	f.cluster.Clock = f.clock
	f.snapshotClient = fake.NewSimpleDynamicClientWithCustomListKinds(apiruntime.NewScheme(), map[schema.GroupVersionResource]string{
		snapshotsGVR: "VolumeSnapshotList", snapshotContentsGVR: "VolumeSnapshotContentList", snapshotClassesGVR: "VolumeSnapshotClassList"})
	var err error
	if f.Controller, err = NewWithRestorer(f.cluster.Deps(), noopQueue{}, f, f.snapshotClient, &f.restorer); err != nil {
		t.Fatal(err)
	}
	f.addToCaches(storageClass("local", disks.DefaultPool))
	for name, bytes := range free {
		node := readyNode(corev1.ConditionTrue)
		node.Name, node.Labels = name, map[string]string{corev1.LabelHostname: name}
		f.addToCaches(node, newCSIStorageCapacity("local", name, disks.Pool{Free: bytes, Largest: bytes}),
			&storagev1.CSINode{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{Name: disks.Driver}}}})
	}
	return f
}

// addToCaches puts objects into the caches.
func (f *fixture) addToCaches(objects ...any) {
	f.t.Helper()
	core, storage := f.cluster.Informers.Core().V1(), f.cluster.Informers.Storage().V1()
	for _, o := range objects {
		var informer cache.SharedIndexInformer
		switch o.(type) {
		case *corev1.Node:
			informer = core.Nodes().Informer()
		case *corev1.Pod:
			informer = core.Pods().Informer()
		case *corev1.PersistentVolume:
			informer = core.PersistentVolumes().Informer()
		case *corev1.PersistentVolumeClaim:
			informer = core.PersistentVolumeClaims().Informer()
		case *storagev1.StorageClass:
			informer = storage.StorageClasses().Informer()
		case *storagev1.CSINode:
			informer = storage.CSINodes().Informer()
		default:
			informer = storage.CSIStorageCapacities().Informer()
		}
		if err := informer.GetStore().Add(o); err != nil {
			f.t.Fatal(err)
		}
	}
}

// addClaim adds a pending claim named "of-" + uid.
func (f *fixture) addClaim(uid, size string) *corev1.PersistentVolumeClaim {
	c := newTestPVC(uid, "")
	c.Spec.StorageClassName = new("local")
	c.Spec.Resources.Requests = corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}
	f.addToCaches(c)
	return c
}

// addBoundClaim adds a claim that is bound to the volume "pvc-" + uid.
func (f *fixture) addBoundClaim(uid, request, node string, size int64) {
	c, v := f.addClaim(uid, request), newPVOnNode(node, "pvc-"+uid, uid)
	c.Spec.VolumeName, c.Status.Phase = v.Name, corev1.ClaimBound
	v.Spec.ClaimRef.Namespace, v.Spec.ClaimRef.Name = c.Namespace, c.Name
	v.Spec.Capacity = corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(size, resource.BinarySI)}
	f.addToCaches(c, v)
}

func (f *fixture) reconcile(key string) {
	f.t.Helper()
	if _, err := f.Reconcile(f.t.Context(), key); err != nil {
		f.t.Fatal(err)
	}
}

// expectClaimExplanation checks that the explanation of a claim has the text, or is empty for "".
func (f *fixture) expectClaimExplanation(claim, want string) {
	f.t.Helper()
	waits, err := f.Explain("default", claim)
	if err != nil {
		f.t.Fatal(err)
	}
	got := ""
	for _, w := range waits {
		got += w.For
	}
	if !strings.Contains(got, want) || want == "" && got != "" {
		f.t.Errorf("claim %s waits for %q, want %q", claim, got, want)
	}
}

// addSnapshot adds the VolumeSnapshot "snap" and its VolumeSnapshotContent "content", not taken yet.
func (f *fixture) addSnapshot(volume string) {
	f.t.Helper()
	content := &unstructured.Unstructured{Object: map[string]any{"apiVersion": snapshotGroup + "/v1", "kind": "VolumeSnapshotContent",
		"metadata": map[string]any{"name": "content", "creationTimestamp": f.clock.Now().UTC().Format(time.RFC3339)},
		"spec": map[string]any{"driver": disks.Driver, "source": map[string]any{"volumeHandle": "default/" + volume},
			"volumeSnapshotRef": map[string]any{"namespace": "default", "name": "snap", "uid": "s1"}}}}
	snapshot := &unstructured.Unstructured{Object: map[string]any{"apiVersion": snapshotGroup + "/v1", "kind": "VolumeSnapshot",
		"metadata": map[string]any{"namespace": "default", "name": "snap", "uid": "s1"}, "status": map[string]any{"boundVolumeSnapshotContentName": "content"}}}
	if err := errors.Join(f.snapshotClient.Tracker().Add(content), f.snapshotClient.Tracker().Add(snapshot)); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) snapshotContents() (all []*snapshotContent) {
	f.t.Helper()
	list, err := f.snapshotClient.Resource(snapshotContentsGVR).List(f.t.Context(), metav1.ListOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	for i := range list.Items {
		s, err := parseSnapshotContent(&list.Items[i])
		if err != nil {
			f.t.Fatal(err)
		}
		all = append(all, s)
	}
	return all
}
