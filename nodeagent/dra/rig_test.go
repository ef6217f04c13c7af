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

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// node is a host with its disk and its cluster, and the process that runs on it now.
type node struct {
	*Claims
	t       *testing.T
	dir     string
	api     *fake.Clientset
	boot    string
	tune    func(*Drivers)
	gather  *prometheus.Registry
	changes chan types.UID
	wiped   chan string // field selectors
	stop    func()

	mu     sync.Mutex
	away   bool // the API
	claims map[string]*resourceapi.ResourceClaim
}

func newNode(t *testing.T, tune func(*Drivers), objects ...runtime.Object) *node {
	dir, err := os.MkdirTemp("", "dra") // the test's own would be too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, dir: dir, api: fake.NewClientset(objects...), boot: "first", tune: tune, changes: make(chan types.UID, 100), wiped: make(chan string, 100),
		claims: map[string]*resourceapi.ResourceClaim{}, stop: func() {}}
	n.api.PrependReactor("*", "*", func(a ktesting.Action) (bool, runtime.Object, error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch {
		case n.away:
			return true, nil, errors.New("no peer answers")
		case a.GetVerb() == "delete-collection":
			n.wiped <- a.(ktesting.DeleteCollectionAction).GetListRestrictions().Fields.String()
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

// restart has a new process take the place of the one that runs.
func (n *node) restart() {
	n.t.Helper()
	n.stop()
	log := slog.New(slog.DiscardHandler)
	n.gather = prometheus.NewRegistry()
	c, err := New(Config{Node: "n1", Client: n.api, Dir: filepath.Join(n.dir, Folder), Boot: n.boot, Log: log, Registerer: n.gather, Changed: func(pod types.UID) { n.changes <- pod }})
	if err != nil {
		n.t.Fatal(err)
	}
	if n.tune != nil {
		n.tune(c.Drivers)
	}
	registry := plugins.New(filepath.Join(n.dir, "registry"), nil, log)
	registry.Handle(registration.DRAPlugin, c.Drivers)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { registry.Run(ctx) })
	wg.Go(func() { c.Drivers.Run(ctx) })
	n.Claims, n.stop = c, func() { cancel(); wg.Wait() }
}

func (n *node) apiAway(away bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.away = away
}

// claim puts one in the API, reserved for pods. A device is "REQUEST DRIVER NAME".
func (n *node) claim(name string, pods []*v1.Pod, devices ...string) *resourceapi.ResourceClaim {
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

// podWith has a container c that uses all of these claims.
func podWith(name string, claims ...string) *v1.Pod {
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID(name)}, Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c"}}}}
	for _, c := range claims {
		p.Spec.ResourceClaims = append(p.Spec.ResourceClaims, v1.PodResourceClaim{Name: c, ResourceClaimName: &c})
		p.Spec.Containers[0].Resources.Claims = append(p.Spec.Containers[0].Resources.Claims, v1.ResourceClaim{Name: c})
	}
	return p
}

// is fails unless err has these words, or is nil where there are none.
func (n *node) is(err error, words string) {
	n.t.Helper()
	if (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
		n.t.Fatalf("got %v, want %q", err, words)
	}
}

func (n *node) prepared(p *v1.Pod, words string) {
	n.t.Helper()
	n.is(n.Prepare(n.t.Context(), p), words)
}

func (n *node) released(p *v1.Pod, words string) {
	n.t.Helper()
	n.is(n.Release(n.t.Context(), p.UID), words)
}

func (n *node) gets(p *v1.Pod, container, want string) {
	n.t.Helper()
	g, err := n.Container(n.t.Context(), p, &v1.Container{Name: container}, nil)
	if got := strings.Join(g.CDI, " "); err != nil || got != want {
		n.t.Errorf("container %s gets %q, %v; want %q", container, got, err, want)
	}
}

func (n *node) nothingLeft() {
	n.t.Helper()
	if files, _ := os.ReadDir(n.cfg.Dir); len(files) > 0 || len(n.Pods()) > 0 {
		n.t.Errorf("left are %v, of pods %v", files, n.Pods())
	}
}

func next[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatal("nothing came")
	}
	return v
}

// driver is an instance of one. It prepares the devices that the API has for it, as NAME/dev=DEVICE.
type driver struct {
	drapb.UnimplementedDRAPluginServer
	registration.UnimplementedRegistrationServer
	healthpb.UnimplementedDRAResourceHealthServer

	n        *node
	name     string
	socket   string
	versions []string
	server   *grpc.Server
	told     chan string // how its registration went
	health   chan *healthpb.DeviceHealth

	mu     sync.Mutex
	calls  []string
	faults map[string]string // by claim: "error", "omit", or "hang" until the caller gives up
}

// start runs an instance of a driver, which serves just these versions; v1 if there are none.
func (n *node) start(name, instance string, versions ...string) *driver {
	n.t.Helper()
	if len(versions) == 0 {
		versions = []string{drapb.DRAPluginService}
	}
	d := &driver{n: n, name: name, socket: filepath.Join(n.dir, "registry", name+instance), versions: versions, server: grpc.NewServer(),
		told: make(chan string, 100), health: make(chan *healthpb.DeviceHealth, 10)}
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
	n.is(os.MkdirAll(filepath.Dir(d.socket), 0o700), "")
	unseen := filepath.Join(n.dir, "socket") // until it listens: a registration that fails is tried again late
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: unseen})
	n.is(err, "")
	l.SetUnlinkOnClose(false)
	n.is(os.Rename(unseen, d.socket), "")
	go func() { _ = d.server.Serve(l) }()
	n.t.Cleanup(d.server.Stop)
	return d
}

// driver starts one and waits until it is the one that is called.
func (n *node) driver(name, instance string, versions ...string) *driver {
	n.t.Helper()
	return n.start(name, instance, versions...).called()
}

func (d *driver) called() *driver {
	d.n.t.Helper()
	poll.Until(d.n.t, time.Minute, d.socket+" is called", func() bool {
		in, err := d.n.Drivers.pick(d.name)
		d.n.Drivers.mu.Lock()
		defer d.n.Drivers.mu.Unlock()
		return err == nil && in.plugin.Socket == d.socket && in.connected
	})
	return d
}

// end ends it as a driver should. One that dies leaves its socket.
func (d *driver) end() {
	d.server.Stop()
	d.n.is(os.Remove(d.socket), "")
}

func (d *driver) fail(faults map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = faults
}

// heard fails unless these were the calls since the last time.
func (d *driver) heard(want ...string) {
	d.n.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.calls, want) {
		d.n.t.Errorf("driver %s heard %q, want %q", d.name, d.calls, want)
	}
	d.calls = nil
}

// hear notes a call, and returns the faults of its claims.
func (d *driver) hear(ctx context.Context, call string, claims []*drapb.Claim) map[string]string {
	hang := false
	d.mu.Lock()
	for _, c := range claims {
		call += " " + c.Name
		hang = hang || d.faults[c.Name] == "hang"
		if _, err := os.Stat(filepath.Join(d.n.dir, Folder, c.Uid+".json")); err != nil {
			call += fmt.Sprintf("(not noted: %v)", err)
		}
	}
	d.calls = append(d.calls, call)
	faults := d.faults
	d.mu.Unlock()
	if hang {
		<-ctx.Done()
	}
	return faults
}

func (d *driver) NodePrepareResources(ctx context.Context, r *drapb.NodePrepareResourcesRequest) (*drapb.NodePrepareResourcesResponse, error) {
	faults, out := d.hear(ctx, "prepare", r.Claims), map[string]*drapb.NodePrepareResourceResponse{}
	d.n.mu.Lock()
	defer d.n.mu.Unlock()
	for _, c := range r.Claims {
		if faults[c.Name] == "omit" {
			continue
		}
		one := &drapb.NodePrepareResourceResponse{Error: faults[c.Name]}
		for _, a := range d.n.claims[c.Name].Status.Allocation.Devices.Results {
			if a.Driver == d.name {
				one.Devices = append(one.Devices, &drapb.Device{PoolName: a.Pool, DeviceName: a.Device, RequestNames: []string{a.Request}, CdiDeviceIds: []string{d.name + "/dev=" + a.Device}})
			}
		}
		out[c.Uid] = one
	}
	return &drapb.NodePrepareResourcesResponse{Claims: out}, ctx.Err()
}

func (d *driver) NodeUnprepareResources(ctx context.Context, r *drapb.NodeUnprepareResourcesRequest) (*drapb.NodeUnprepareResourcesResponse, error) {
	faults, out := d.hear(ctx, "unprepare", r.Claims), map[string]*drapb.NodeUnprepareResourceResponse{}
	for _, c := range r.Claims {
		if faults[c.Name] != "omit" {
			out[c.Uid] = &drapb.NodeUnprepareResourceResponse{Error: faults[c.Name]}
		}
	}
	return &drapb.NodeUnprepareResourcesResponse{Claims: out}, ctx.Err()
}

func (d *driver) NodeWatchResources(_ *healthpb.NodeWatchResourcesRequest, s healthpb.DRAResourceHealth_NodeWatchResourcesServer) error {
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

func (d *driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.DRAPlugin, Name: d.name, SupportedVersions: d.versions}, nil
}

func (d *driver) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	d.told <- s.Error
	return &registration.RegistrationStatusResponse{}, nil
}
