package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/test/tools/csidriver"
)

// testNode runs the plugin registry and the driver registry against a fake API server.
type testNode struct {
	*Drivers
	t      *testing.T
	client *fake.Clientset
	dir    string
	stop   func() // stops both registries
}

func newTestNode(t *testing.T) *testNode {
	t.Helper()
	dir, err := os.MkdirTemp("", "csi") // t.TempDir could exceed the length limit of socket paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	n := &testNode{t: t, dir: dir, client: fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1", Labels: map[string]string{"zone": "a"}}})}
	// As in the real API server, only the volume limit of an existing driver entry is mutable.
	n.client.PrependReactor("update", "csinodes", func(a ktesting.Action) (bool, runtime.Object, error) {
		for _, next := range a.(ktesting.UpdateAction).GetObject().(*storagev1.CSINode).Spec.Drivers {
			for _, old := range n.csiNode().Spec.Drivers {
				if old.Name == next.Name && (old.NodeID != next.NodeID || !slices.Equal(old.TopologyKeys, next.TopologyKeys)) {
					return true, nil, errors.New("spec.drivers: field is immutable")
				}
			}
		}
		return false, nil, nil
	})
	n.start()
	return n
}

// start starts both registries, as noded does. Earlier ones must have been stopped.
func (n *testNode) start() {
	log := slog.New(slog.DiscardHandler)
	n.Drivers = New("n1", n.client, log)
	r := plugins.New(filepath.Join(n.dir, "plugins_registry"), map[string]plugins.Handler{"CSIPlugin": n.Drivers}, log)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{}, 2)
	go func() { r.Run(ctx); ended <- struct{}{} }()
	go func() { n.Run(ctx); ended <- struct{}{} }()
	n.stop = func() {
		if ctx.Err() == nil {
			cancel()
			<-ended
			<-ended
		}
	}
	n.t.Cleanup(n.stop)
}

// startDriver runs a driver until stop is called. at is the path of its registration socket within the registry
// directory.
func (n *testNode) startDriver(cfg csidriver.Config, at string) (d *csidriver.Driver, stop func()) {
	n.t.Helper()
	cfg.Dir = filepath.Join(n.dir, "disk", strings.ReplaceAll(at, "/", "-"))
	d, err := csidriver.New(cfg)
	if err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := d.Serve(ctx, filepath.Join(n.dir, "plugins", at), filepath.Join(n.dir, "plugins_registry", at)); !errors.Is(err, context.Canceled) {
			n.t.Error(err)
		}
	}()
	stop = func() { cancel(); <-ended }
	n.t.Cleanup(stop)
	return d, stop
}

func (n *testNode) csiNode() *storagev1.CSINode {
	c, err := n.client.Tracker().Get(storagev1.SchemeGroupVersion.WithResource("csinodes"), "", "n1")
	if err != nil {
		return &storagev1.CSINode{}
	}
	return c.(*storagev1.CSINode)
}

// formatCSINodeAndNode formats the CSINode's drivers as NAME ID KEYS LIMIT, followed by the Node's labels and node ID annotation.
func (n *testNode) formatCSINodeAndNode() string {
	var out []string
	for _, d := range n.csiNode().Spec.Drivers {
		limit := int32(0)
		if d.Allocatable != nil {
			limit = *d.Allocatable.Count
		}
		out = append(out, fmt.Sprint(d.Name, " ", d.NodeID, " ", d.TopologyKeys, " ", limit))
	}
	o, err := n.client.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{})
	if err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(out, ", ") + "; " + fmt.Sprint(o.Labels) + "; " + o.Annotations[nodeIDAnnotation]
}

func (n *testNode) waitForCSINodeAndNode(want string) {
	n.t.Helper()
	poll.UntilEqual(n.t, 20*time.Second, "the drivers, labels and annotation in the API", want, n.formatCSINodeAndNode)
}

// waitRegistered waits until Get returns the driver.
func (n *testNode) waitRegistered(driver string) {
	n.t.Helper()
	poll.UntilNoError(n.t, 20*time.Second, "the driver is registered", func() error {
		_, err := n.Get(driver)
		return err
	})
}

// registrationStatus waits for the registration status that the driver receives.
func (n *testNode) registrationStatus(d *csidriver.Driver) *registration.RegistrationStatus {
	n.t.Helper()
	poll.Until(n.t, 20*time.Second, "the driver gets its registration status", func() bool { return d.Registered() != nil })
	return d.Registered()
}

func TestDrivers_RegisterAndUnregister(t *testing.T) {
	n := newTestNode(t)
	n.waitForCSINodeAndNode("; map[zone:a]; ")
	_, stop := n.startDriver(csidriver.Config{Name: "one", Node: "n1", Most: 7}, "one-reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 7; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.waitRegistered("one")
	n.startDriver(csidriver.Config{Name: "two", Node: "n1"}, "in/a/folder/reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 7, two n1 [two/node] 0; map[one/node:n1 two/node:n1 zone:a]; {"one":"n1","two":"n1"}`)
	stop()
	n.waitForCSINodeAndNode(`two n1 [two/node] 0; map[one/node:n1 two/node:n1 zone:a]; {"two":"n1"}`)
	if _, err := n.Get("one"); !errors.Is(err, ErrNotRegistered) {
		t.Errorf("stopped driver: got %v, want ErrNotRegistered", err)
	}
}

// A driver that restarts on the same socket path may report different node information.
func TestRegister_RestartUpdatesLimit(t *testing.T) {
	n := newTestNode(t)
	_, stop := n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	// Leave the old socket behind, as a killed driver does.
	if err := os.Rename(filepath.Join(n.dir, "plugins_registry/reg.sock"), filepath.Join(n.dir, "kept")); err != nil {
		t.Fatal(err)
	}
	stop()
	if err := os.Rename(filepath.Join(n.dir, "kept"), filepath.Join(n.dir, "plugins_registry/reg.sock")); err != nil {
		t.Fatal(err)
	}
	d, _ := n.startDriver(csidriver.Config{Name: "one", Node: "n1", Most: 3}, "reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 3; map[one/node:n1 zone:a]; {"one":"n1"}`)
	if s := n.registrationStatus(d); !s.PluginRegistered {
		t.Errorf("got status %v, want registered", s)
	}
}

// A restarted noded finds the running drivers without writing to the API server.
func TestDrivers_SurviveNodedRestart(t *testing.T) {
	n := newTestNode(t)
	n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	const want = `one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`
	n.waitForCSINodeAndNode(want)
	n.stop()
	n.client.ClearActions()
	n.start()
	n.waitRegistered("one")
	n.waitForCSINodeAndNode(want)
	for _, a := range n.client.Actions() {
		if a.GetVerb() != "get" {
			t.Errorf("got request %s %s, want only reads", a.GetVerb(), a.GetResource().Resource)
		}
	}
}

// While two pods of a driver overlap, the later one is active. When it stops, the earlier one is active again.
func TestRegister_LatestRegistrationIsActive(t *testing.T) {
	n := newTestNode(t)
	n.startDriver(csidriver.Config{Name: "one", Node: "n1", Most: 1}, "a.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 1; map[one/node:n1 zone:a]; {"one":"n1"}`)
	_, stop := n.startDriver(csidriver.Config{Name: "one", Node: "n1", Most: 2}, "b.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 2; map[one/node:n1 zone:a]; {"one":"n1"}`)
	at := func() string { d, err := n.Get("one"); return fmt.Sprint(filepath.Base(d.plugin.Endpoint), err) }
	expectActive := func(want string) {
		t.Helper()
		poll.UntilEqual(t, 20*time.Second, "the active driver's socket", want, at)
	}
	expectActive("b.sock<nil>")
	stop()
	expectActive("a.sock<nil>")
}

// A driver with invalid node information is rejected and receives the reason.
func TestRegister_RejectsInvalidNodeInfo(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  csidriver.Config
		want string
	}{
		"empty node ID":     {csidriver.Config{Name: "one"}, "NodeGetInfo returned an empty node ID"},
		"topology conflict": {csidriver.Config{Name: "one", Node: "n2"}, `driver one reported "one/node":"n2" but existing label is "one/node":"n1"`},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			if c.cfg.Node == "n2" {
				_, stop := n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "first.sock")
				n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
				stop()
				n.waitForCSINodeAndNode(`; map[one/node:n1 zone:a]; `)
			}
			d, _ := n.startDriver(c.cfg, "reg.sock")
			if s := n.registrationStatus(d); s.PluginRegistered || !strings.Contains(s.Error, c.want) {
				t.Errorf("got status %v, want a rejection with %q", s, c.want)
			}
			if _, err := n.Get("one"); !errors.Is(err, ErrNotRegistered) {
				t.Errorf("got %v, want ErrNotRegistered", err)
			}
		})
	}
}

func TestHighestVersion_RequiresMajorOne(t *testing.T) {
	for _, c := range []struct {
		versions []string
		want     string
	}{
		{[]string{"1.0.0"}, "1.0.0"}, {[]string{"0.3.0", "1.2.0", "1.11.0", "2.0.0"}, "1.11.0"}, {nil, "supports versions []"}, {[]string{"0.3.0"}, "supports versions [0.3.0]"}, {[]string{"x"}, `version "x"`},
	} {
		v, err := highestVersion(plugins.Plugin{Name: "one", Versions: c.versions})
		if got := fmt.Sprint(v, err); !strings.Contains(got, c.want) {
			t.Errorf("%v: got %s, want %s", c.versions, got, c.want)
		}
	}
}

// A recreated Node needs a new CSINode, because the old one is garbage collected with the old Node.
func TestCSINode_RecreatedWithNode(t *testing.T) {
	n := newTestNode(t)
	n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	if err := n.client.Tracker().Update(v1.SchemeGroupVersion.WithResource("nodes"), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-2"}}, ""); err != nil {
		t.Fatal(err)
	}
	n.nodeInfo.requestSync()
	n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1]; {"one":"n1"}`)
	poll.Until(t, 20*time.Second, "the CSINode has the driver and is owned by the new Node", func() bool {
		o := n.csiNode().OwnerReferences
		return len(o) == 1 && o[0].UID == "node-2" && len(n.csiNode().Spec.Drivers) == 1
	})
}

func TestIsFinalError_FalseForNonGRPCError(t *testing.T) {
	if IsFinalError(errors.New("before the call")) || IsFinalError(fs.ErrNotExist) {
		t.Error("an error without a gRPC status counts as final, want not final")
	}
}

// A driver's volume limit may change while it runs.
func TestUpdateVolumeLimit_UpdatesCSINode(t *testing.T) {
	n := newTestNode(t)
	d, _ := n.startDriver(csidriver.Config{Name: "one", Node: "n1", Most: 7}, "reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 7; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.waitRegistered("one")
	d.Fit(5)
	if err := n.UpdateVolumeLimit(t.Context(), "one"); err != nil {
		t.Fatal(err)
	}
	n.waitForCSINodeAndNode(`one n1 [one/node] 5; map[one/node:n1 zone:a]; {"one":"n1"}`)
}

// Relabeling a node can conflict with one driver's topology. Other drivers must still be able to register.
func TestRegister_IgnoresOtherDriversConflict(t *testing.T) {
	n := newTestNode(t)
	n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "one.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.waitRegistered("one")
	if err := n.client.Tracker().Update(v1.SchemeGroupVersion.WithResource("nodes"), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1", Labels: map[string]string{"one/node": "n7"}}}, ""); err != nil {
		t.Fatal(err)
	}
	d, _ := n.startDriver(csidriver.Config{Name: "two", Node: "n1"}, "two.sock")
	if s := n.registrationStatus(d); !s.PluginRegistered {
		t.Errorf("second driver: got status %v, want registered", s)
	}
	n.waitForCSINodeAndNode(`one n1 [one/node] 0, two n1 [two/node] 0; map[one/node:n7 two/node:n1]; {"one":"n1","two":"n1"}`)
}

// A volume limit update must not re-add a driver that unregistered during the call.
func TestUpdateVolumeLimit_SkipsRemovedDriver(t *testing.T) {
	n := newTestNode(t)
	d, _ := n.startDriver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.waitForCSINodeAndNode(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.waitRegistered("one")
	if err := d.Fail("NodeGetInfo", csidriver.Slow); err != nil {
		t.Fatal(err)
	}
	counted := make(chan error, 1)
	go func() { counted <- n.UpdateVolumeLimit(t.Context(), "one") }()
	taken := func() bool {
		_, err := os.Stat(filepath.Join(n.dir, "disk/reg.sock/faults/NodeGetInfo"))
		return errors.Is(err, fs.ErrNotExist)
	}
	poll.Until(t, 20*time.Second, "the driver is called", taken)
	gone, err := n.Get("one")
	if err != nil {
		t.Fatal(err)
	}
	n.Unregister(t.Context(), gone.plugin)
	if err := d.Answer("NodeGetInfo"); err != nil {
		t.Fatal(err)
	}
	t.Log("the update returned", <-counted) // an error is acceptable, because the driver is gone
	n.nodeInfo.requestSync()
	n.waitForCSINodeAndNode(`; map[one/node:n1 zone:a]; `)
	if len(n.nodeInfo.infoByDriver) > 0 {
		t.Errorf("got desired drivers %v, want none", n.nodeInfo.infoByDriver)
	}
}
