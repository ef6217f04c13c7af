package dra

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
	healthpb "k8s.io/kubelet/pkg/apis/dra-health/v1"
	healthalpha "k8s.io/kubelet/pkg/apis/dra-health/v1alpha1"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"
	drabeta "k8s.io/kubelet/pkg/apis/dra/v1beta1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// testNode is a host with a state directory, a fake API server and a running Claims.
type testNode struct {
	*Claims
	t                     *testing.T
	dir                   string
	api                   *fake.Clientset
	bootID                string
	configureDrivers      func(*Drivers)
	metricsRegistry       *prometheus.Registry
	changedPods           chan types.UID
	deletedSliceSelectors chan string // field selectors
	stop                  func()

	mu      sync.Mutex
	apiDown bool // makes all API requests fail
	claims  map[string]*resourceapi.ResourceClaim
}

func newNode(t *testing.T, tune func(*Drivers), objects ...runtime.Object) *testNode {
	dir, err := os.MkdirTemp("", "dra") // t.TempDir is too long for socket paths
	if err != nil {
		t.Fatal(err)
	}
	n := &testNode{t: t, dir: dir, api: fake.NewClientset(objects...), bootID: "first", configureDrivers: tune, changedPods: make(chan types.UID, 100), deletedSliceSelectors: make(chan string, 100),
		claims: map[string]*resourceapi.ResourceClaim{}, stop: func() {}}
	n.api.PrependReactor("*", "*", func(a ktesting.Action) (bool, runtime.Object, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch {
		case n.apiDown:
			return true, nil, errors.New("no peer answers")
		case a.GetVerb() == "delete-collection":
			n.deletedSliceSelectors <- a.(ktesting.DeleteCollectionAction).GetListRestrictions().Fields.String()
			return true, nil, nil
		case a.GetVerb() == "get" && n.claims[a.(ktesting.GetAction).GetName()] != nil:
			return true, n.claims[a.(ktesting.GetAction).GetName()].DeepCopy(), nil
		}
		return false, nil, nil
	})
	t.Cleanup(func() { n.stop(); _ = os.RemoveAll(dir) })
	n.restart()
	return n
}

// restart simulates a restart of noded.
func (n *testNode) restart() {
	n.t.Helper()
	n.stop()
	log := slog.New(slog.DiscardHandler)
	n.metricsRegistry = prometheus.NewRegistry()
	c, err := New(Config{Node: "n1", Client: n.api, Dir: filepath.Join(n.dir, Folder), Boot: n.bootID, Log: log, Registerer: n.metricsRegistry, Changed: func(pod types.UID) { n.changedPods <- pod }})
	if err != nil {
		n.t.Fatal(err)
	}
	if n.configureDrivers != nil {
		n.configureDrivers(c.Drivers)
	}
	registry := plugins.New(filepath.Join(n.dir, "registry"), nil, log)
	registry.Handle(registration.DRAPlugin, c.Drivers)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { registry.Run(ctx) })
	wg.Go(func() { c.Drivers.Run(ctx) })
	n.Claims, n.stop = c, func() { cancel(); wg.Wait() }
}

func (n *testNode) setAPIDown(apiDown bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.apiDown = apiDown
}

// addClaim adds a ResourceClaim that is reserved for pods. Each device is "REQUEST DRIVER NAME".
func (n *testNode) addClaim(name string, pods []*v1.Pod, devices ...string) *resourceapi.ResourceClaim {
	c := &resourceapi.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID("uid-" + name)}}
	c.Status.Allocation = &resourceapi.AllocationResult{}
	for _, d := range devices {
		f := strings.Fields(d)
		c.Status.Allocation.Devices.Results = append(c.Status.Allocation.Devices.Results, resourceapi.DeviceRequestAllocationResult{Request: f[0], Driver: f[1], Pool: "pool", Device: f[2]})
	}
	for _, p := range pods {
		c.Status.ReservedFor = append(c.Status.ReservedFor, resourceapi.ResourceClaimConsumerReference{Resource: "pods", Name: p.Name, UID: p.UID})
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.claims[name] = c
	return c
}

// podWithClaims returns a pod whose container "c" uses all the claims.
func podWithClaims(name string, claims ...string) *v1.Pod {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID(name)}, Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c"}}}}
	for _, c := range claims {
		p.Spec.ResourceClaims = append(p.Spec.ResourceClaims, v1.PodResourceClaim{Name: c, ResourceClaimName: &c})
		p.Spec.Containers[0].Resources.Claims = append(p.Spec.Containers[0].Resources.Claims, v1.ResourceClaim{Name: c})
	}
	return p
}

// expectError fails unless err contains wantErr. An empty wantErr expects no error.
func (n *testNode) expectError(err error, wantErr string) {
	n.t.Helper()
	if (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
		n.t.Fatalf("got %v, want %q", err, wantErr)
	}
}

func (n *testNode) expectPrepare(p *v1.Pod, wantErr string) {
	n.t.Helper()
	n.expectError(n.Prepare(n.t.Context(), p), wantErr)
}

func (n *testNode) expectRelease(p *v1.Pod, wantErr string) {
	n.t.Helper()
	n.expectError(n.Release(n.t.Context(), p.UID), wantErr)
}

func (n *testNode) expectDevices(p *v1.Pod, container, want string) {
	n.t.Helper()
	g, err := n.Container(n.t.Context(), p, &v1.Container{Name: container}, nil)
	if got := strings.Join(g.CDI, " "); err != nil || got != want {
		n.t.Errorf("container %s gets %q, %v; want %q", container, got, err, want)
	}
}

func (n *testNode) expectNoState() {
	n.t.Helper()
	if files, _ := os.ReadDir(n.cfg.Dir); len(files) > 0 || len(n.Pods()) > 0 {
		n.t.Errorf("got leftover files %v and pods %v, want none", files, n.Pods())
	}
}

func receive[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting for a value")
	}
	return v
}

// fakeDriver is a DRA driver instance. It prepares its allocated devices as NAME/dev=DEVICE.
type fakeDriver struct {
	drapb.UnimplementedDRAPluginServer
	registration.UnimplementedRegistrationServer
	healthpb.UnimplementedDRAResourceHealthServer

	node             *testNode
	name             string
	socket           string
	versions         []string
	server           *grpc.Server
	registrationErrs chan string // receives the error text of each registration
	health           chan *healthpb.DeviceHealth

	mu            sync.Mutex
	calls         []string
	faultsByClaim map[string]string // by claim: "error", "omit", or "hang" until the caller gives up
}

// startDriverWithoutWaiting runs a driver instance that serves the given API versions, by default v1.
func (n *testNode) startDriverWithoutWaiting(name, instance string, versions ...string) *fakeDriver {
	n.t.Helper()
	if len(versions) == 0 {
		versions = []string{drapb.DRAPluginService}
	}
	d := &fakeDriver{node: n, name: name, socket: filepath.Join(n.dir, "registry", name+instance), versions: versions, server: grpc.NewServer(),
		registrationErrs: make(chan string, 100), health: make(chan *healthpb.DeviceHealth, 10)}
	registration.RegisterRegistrationServer(d.server, d)
	for _, v := range versions {
		switch v {
		case drapb.DRAPluginService:
			drapb.RegisterDRAPluginServer(d.server, d)
		case drabeta.DRAPluginService:
			drabeta.RegisterDRAPluginServer(d.server, drabeta.V1ServerWrapper{DRAPluginServer: d})
		case healthpb.DRAResourceHealthService:
			healthpb.RegisterDRAResourceHealthServer(d.server, d)
		case healthalpha.DRAResourceHealthService:
			healthalpha.RegisterDRAResourceHealthServer(d.server, healthpb.V1ServerWrapper{Server: d})
		}
	}
	n.expectError(os.MkdirAll(filepath.Dir(d.socket), 0o700), "")
	tempSocket := filepath.Join(n.dir, "socket") // outside the registry until it listens, because a failed registration is retried slowly
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: tempSocket})
	n.expectError(err, "")
	l.SetUnlinkOnClose(false)
	n.expectError(os.Rename(tempSocket, d.socket), "")
	go func() { _ = d.server.Serve(l) }()
	n.t.Cleanup(d.server.Stop)
	return d
}

// startDriver starts an instance and waits until it is the active one.
func (n *testNode) startDriver(name, instance string, versions ...string) *fakeDriver {
	n.t.Helper()
	return n.startDriverWithoutWaiting(name, instance, versions...).waitUntilActive()
}

func (d *fakeDriver) waitUntilActive() *fakeDriver {
	d.node.t.Helper()
	poll.Until(d.node.t, time.Minute, d.socket+" is called", func() bool {
		in, err := d.node.Drivers.pickInstance(d.name)
		d.node.Drivers.mu.Lock()
		defer d.node.Drivers.mu.Unlock()
		return err == nil && in.plugin.Socket == d.socket && in.connected
	})
	return d
}

// shutdown stops the driver cleanly and removes its socket, which a crash would leave behind.
func (d *fakeDriver) shutdown() {
	d.server.Stop()
	d.node.expectError(os.Remove(d.socket), "")
}

func (d *fakeDriver) injectFaults(faults map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faultsByClaim = faults
}

// expectCalls checks and clears the recorded calls.
func (d *fakeDriver) expectCalls(want ...string) {
	d.node.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.calls, want) {
		d.node.t.Errorf("driver %s got calls %q, want %q", d.name, d.calls, want)
	}
	d.calls = nil
}

// recordCall records a call and returns the injected faults by claim.
func (d *fakeDriver) recordCall(ctx context.Context, call string, claims []*drapb.Claim) map[string]string {
	hang := false
	d.mu.Lock()
	for _, c := range claims {
		call += " " + c.Name
		hang = hang || d.faultsByClaim[c.Name] == "hang"
		if _, err := os.Stat(filepath.Join(d.node.dir, Folder, c.Uid+".json")); err != nil {
			call += fmt.Sprintf("(not noted: %v)", err)
		}
	}
	d.calls = append(d.calls, call)
	faults := d.faultsByClaim
	d.mu.Unlock()
	if hang {
		<-ctx.Done()
	}
	return faults
}

func (d *fakeDriver) NodePrepareResources(ctx context.Context, r *drapb.NodePrepareResourcesRequest) (*drapb.NodePrepareResourcesResponse, error) {
	faults, out := d.recordCall(ctx, "prepare", r.Claims), map[string]*drapb.NodePrepareResourceResponse{}
	d.node.mu.Lock()
	defer d.node.mu.Unlock()
	for _, c := range r.Claims {
		if faults[c.Name] == "omit" {
			continue
		}
		one := &drapb.NodePrepareResourceResponse{Error: faults[c.Name]}
		for _, a := range d.node.claims[c.Name].Status.Allocation.Devices.Results {
			if a.Driver == d.name {
				one.Devices = append(one.Devices, &drapb.Device{PoolName: a.Pool, DeviceName: a.Device, RequestNames: []string{a.Request}, CdiDeviceIds: []string{d.name + "/dev=" + a.Device}})
			}
		}
		out[c.Uid] = one
	}
	return &drapb.NodePrepareResourcesResponse{Claims: out}, ctx.Err()
}

func (d *fakeDriver) NodeUnprepareResources(ctx context.Context, r *drapb.NodeUnprepareResourcesRequest) (*drapb.NodeUnprepareResourcesResponse, error) {
	faults, out := d.recordCall(ctx, "unprepare", r.Claims), map[string]*drapb.NodeUnprepareResourceResponse{}
	for _, c := range r.Claims {
		if faults[c.Name] != "omit" {
			out[c.Uid] = &drapb.NodeUnprepareResourceResponse{Error: faults[c.Name]}
		}
	}
	return &drapb.NodeUnprepareResourcesResponse{Claims: out}, ctx.Err()
}

func (d *fakeDriver) NodeWatchResources(_ *healthpb.NodeWatchResourcesRequest, s healthpb.DRAResourceHealth_NodeWatchResourcesServer) error {
	for {
		select {
		case <-s.Context().Done():
			return nil
		case h := <-d.health:
			if h == nil {
				return errors.New("broken")
			}
			if err := s.Send(&healthpb.NodeWatchResourcesResponse{Devices: []*healthpb.DeviceHealth{h}}); err != nil {
				return err
			}
		}
	}
}

func (d *fakeDriver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.DRAPlugin, Name: d.name, SupportedVersions: d.versions}, nil
}

func (d *fakeDriver) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	d.registrationErrs <- s.Error
	return &registration.RegistrationStatusResponse{}, nil
}
