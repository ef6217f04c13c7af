package nodeagent

import (
	"context"
	"net"
	"path/filepath"
	"slices"
	"testing"

	containersapi "github.com/containerd/containerd/api/services/containers/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/anypb"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// fakeContainerdContainerService is containerd's store with one container.
type fakeContainerdContainerService struct {
	containersapi.UnimplementedContainersServer
	spec    string
	updates chan *containersapi.UpdateContainerRequest
}

func (s *fakeContainerdContainerService) Get(_ context.Context, r *containersapi.GetContainerRequest) (*containersapi.GetContainerResponse, error) {
	return &containersapi.GetContainerResponse{Container: &containersapi.Container{ID: r.ID, Spec: &anypb.Any{TypeUrl: "spec", Value: []byte(s.spec)}}}, nil
}

func (s *fakeContainerdContainerService) Update(_ context.Context, r *containersapi.UpdateContainerRequest) (*containersapi.UpdateContainerResponse, error) {
	s.updates <- r
	return &containersapi.UpdateContainerResponse{}, nil
}

func TestAddMountOptions_ChangesOnlyTheNamedMount(t *testing.T) {
	spec := func(options string) string {
		return `{"linux":{"limit":18446744073709551615},"mounts":[{"destination":"/proc"},` +
			`{"destination":"/data/","options":["rbind","rw"` + options + `],"uidMappings":[{"size":65536}]},{"destination":"/data/other","options":["rbind"]}]}`
	}
	store := &fakeContainerdContainerService{spec: spec(""), updates: make(chan *containersapi.UpdateContainerRequest, 1)}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	containersapi.RegisterContainersServer(server, store)
	go func() { _ = server.Serve(l) }()
	defer server.Stop()
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if err := addMountOptions(t.Context(), conn, "id", map[string][]string{"/data": {"nodev", "noexec"}}); err != nil {
		t.Fatal(err)
	}
	update := <-store.updates
	if got, want := string(update.Container.Spec.Value), spec(`,"nodev","noexec"`); got != want {
		t.Errorf("got specification %s, want %s", got, want)
	}
	if got := update.UpdateMask.GetPaths(); !slices.Equal(got, []string{"spec"}) || update.Container.Spec.TypeUrl != "spec" {
		t.Errorf("got fields %q of type %q, want only the specification, with its type", got, update.Container.Spec.TypeUrl)
	}
}

// fakePVStorage stands in for the storage of every PersistentVolume, and mounts nothing.
type fakePVStorage struct{ callRecordingStorage }

func (fakePVStorage) Is(v *kind.Volume) bool { return v.PV != nil }

func TestWorker_NoexecOfAPersistentVolumeReachesTheContainer(t *testing.T) {
	h, p := newHost(t), podOf("db", "-/-/-/-")
	store := &fakeContainerdContainerService{spec: `{"mounts":[{"destination":"/data","options":["rbind"]}]}`, updates: make(chan *containersapi.UpdateContainerRequest, 1)}
	h.socket = filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", h.socket)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	runtimeapi.RegisterRuntimeServiceServer(server, h)
	runtimeapi.RegisterImageServiceServer(server, hostImages{h: h})
	containersapi.RegisterContainersServer(server, store)
	go func() { _ = server.Serve(l) }()
	defer server.Stop()

	api := fake.NewClientset(
		&v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Name: "data", UID: "claim"},
			Spec: v1.PersistentVolumeClaimSpec{VolumeName: "pv"}, Status: v1.PersistentVolumeClaimStatus{Phase: v1.ClaimBound}},
		&v1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "pv"}, Spec: v1.PersistentVolumeSpec{MountOptions: []string{"noexec"},
			ClaimRef: &v1.ObjectReference{UID: "claim"}, PersistentVolumeSource: v1.PersistentVolumeSource{CSI: &v1.CSIPersistentVolumeSource{Driver: "csi.example.com"}}}})
	n := agentOn(t, h, t.TempDir())
	n.volumes = volumes.New(n.cfg.RootDir+"/pods", api, nil, n.env.facts, n.cfg.Logger, fakePVStorage{callRecordingStorage{h: h}})
	n.parts[0] = n.volumes
	n.rewire()
	p.Spec.EnableServiceLinks = new(false)
	p.Spec.Volumes = []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}}}}
	p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "data", MountPath: "/data"}}
	h.run(p)
	n.tell(p)
	if _, err := n.workers.get(p.UID).start(t.Context(), p, &p.Spec.Containers[0], &runtimeapi.Image{}, &pods.Sandbox{}, pods.Input{Pod: p}, pods.Action{}); err != nil {
		t.Fatal(err)
	}
	if len(store.updates) == 0 {
		t.Fatal("got a started container whose specification was not updated, want noexec in it")
	}
	if got, want := string((<-store.updates).Container.Spec.Value), `{"mounts":[{"destination":"/data","options":["rbind","noexec"]}]}`; got != want {
		t.Errorf("got specification %s, want %s", got, want)
	}
}
