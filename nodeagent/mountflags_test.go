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
)

// containerStore is containerd's store with one container.
type containerStore struct {
	containersapi.UnimplementedContainersServer
	spec    string
	updates chan *containersapi.UpdateContainerRequest
}

func (s *containerStore) Get(_ context.Context, r *containersapi.GetContainerRequest) (*containersapi.GetContainerResponse, error) {
	return &containersapi.GetContainerResponse{Container: &containersapi.Container{ID: r.ID, Spec: &anypb.Any{TypeUrl: "spec", Value: []byte(s.spec)}}}, nil
}

func (s *containerStore) Update(_ context.Context, r *containersapi.UpdateContainerRequest) (*containersapi.UpdateContainerResponse, error) {
	s.updates <- r
	return &containersapi.UpdateContainerResponse{}, nil
}

func TestAddMountOptions_ChangesOnlyTheNamedMount(t *testing.T) {
	spec := func(options string) string {
		return `{"linux":{"limit":18446744073709551615},"mounts":[{"destination":"/proc"},` +
			`{"destination":"/data/","options":["rbind","rw"` + options + `],"uidMappings":[{"size":65536}]},{"destination":"/data/other","options":["rbind"]}]}`
	}
	store := &containerStore{spec: spec(""), updates: make(chan *containersapi.UpdateContainerRequest, 1)}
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
