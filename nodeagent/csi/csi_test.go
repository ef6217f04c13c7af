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

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
	"github.com/tripod-cluster/tripod/test/csidriver"
)

// node is one whose drivers register through sockets below a directory.
type node struct {
	*Drivers
	t      *testing.T
	client *fake.Clientset
	dir    string
	stop   func() // noded
}

func newNode(t *testing.T) *node {
	t.Helper()
	dir, err := os.MkdirTemp("", "csi") // a socket's path is short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	n := &node{t: t, dir: dir, client: fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1", Labels: map[string]string{"zone": "a"}}})}
	// As the API: of a driver that is there only the number of volumes changes.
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

// start runs a noded's part of this; an earlier one has ended.
func (n *node) start() {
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

// driver runs one until the function that it returns is called. Its registration socket is
// below the directory of such, at a path of its own.
func (n *node) driver(cfg csidriver.Config, at string) (d *csidriver.Driver, stop func()) {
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

func (n *node) csiNode() *storagev1.CSINode {
	c, err := n.client.Tracker().Get(storagev1.SchemeGroupVersion.WithResource("csinodes"), "", "n1")
	if err != nil {
		return &storagev1.CSINode{}
	}
	return c.(*storagev1.CSINode)
}

// told is what the cluster knows of the drivers: NAME ID KEYS MOST, and of the node's labels and annotation.
func (n *node) told() string {
	var out []string
	for _, d := range n.csiNode().Spec.Drivers {
		most := int32(0)
		if d.Allocatable != nil {
			most = *d.Allocatable.Count
		}
		out = append(out, fmt.Sprint(d.Name, " ", d.NodeID, " ", d.TopologyKeys, " ", most))
	}
	o, err := n.client.CoreV1().Nodes().Get(context.Background(), "n1", metav1.GetOptions{})
	if err != nil {
		n.t.Fatal(err)
	}
	return strings.Join(out, ", ") + "; " + fmt.Sprint(o.Labels) + "; " + o.Annotations[idsAnnotation]
}

func (n *node) eventually(want string) {
	n.t.Helper()
	poll.UntilEqual(n.t, 20*time.Second, "the drivers, labels and annotation in the API", want, n.told)
}

// called waits until a driver can be.
func (n *node) called(driver string) {
	n.t.Helper()
	poll.UntilNoError(n.t, 20*time.Second, "the driver is registered", func() error {
		_, err := n.Get(driver)
		return err
	})
}

// answer is what the driver was told of its registration.
func (n *node) answer(d *csidriver.Driver) *registration.RegistrationStatus {
	n.t.Helper()
	poll.Until(n.t, 20*time.Second, "the driver gets its registration status", func() bool { return d.Registered() != nil })
	return d.Registered()
}

func TestDriversComeAndGo(t *testing.T) {
	n := newNode(t)
	n.eventually("; map[zone:a]; ")
	_, stop := n.driver(csidriver.Config{Name: "one", Node: "n1", Most: 7}, "one-reg.sock")
	n.eventually(`one n1 [one/node] 7; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.called("one")
	n.driver(csidriver.Config{Name: "two", Node: "n1"}, "in/a/folder/reg.sock")
	n.eventually(`one n1 [one/node] 7, two n1 [two/node] 0; map[one/node:n1 two/node:n1 zone:a]; {"one":"n1","two":"n1"}`)
	stop()
	n.eventually(`two n1 [two/node] 0; map[one/node:n1 two/node:n1 zone:a]; {"two":"n1"}`)
	if _, err := n.Get("one"); !errors.Is(err, ErrNotRegistered) {
		t.Errorf("a driver that has gone: %v", err)
	}
}

// A driver that comes back is another one, at another place, for which the node has another name.
func TestDriverComesBackChanged(t *testing.T) {
	n := newNode(t)
	_, stop := n.driver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.eventually(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	// Its socket stays, as when it is killed.
	if err := os.Rename(filepath.Join(n.dir, "plugins_registry/reg.sock"), filepath.Join(n.dir, "kept")); err != nil {
		t.Fatal(err)
	}
	stop()
	if err := os.Rename(filepath.Join(n.dir, "kept"), filepath.Join(n.dir, "plugins_registry/reg.sock")); err != nil {
		t.Fatal(err)
	}
	d, _ := n.driver(csidriver.Config{Name: "one", Node: "n1", Most: 3}, "reg.sock")
	n.eventually(`one n1 [one/node] 3; map[one/node:n1 zone:a]; {"one":"n1"}`)
	if s := n.answer(d); !s.PluginRegistered {
		t.Errorf("the driver was told %v", s)
	}
}

// A noded that starts finds the drivers that are there, and the cluster is told nothing in between.
func TestDriversOutliveNoded(t *testing.T) {
	n := newNode(t)
	n.driver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	const told = `one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`
	n.eventually(told)
	n.stop()
	n.client.ClearActions()
	n.start()
	n.called("one")
	n.eventually(told)
	for _, a := range n.client.Actions() {
		if a.GetVerb() != "get" {
			t.Errorf("%s %s", a.GetVerb(), a.GetResource().Resource)
		}
	}
}

// Two pods of a driver while it is replaced: the one that came last is called, and its end leaves the other.
func TestDriverIsReplaced(t *testing.T) {
	n := newNode(t)
	n.driver(csidriver.Config{Name: "one", Node: "n1", Most: 1}, "a.sock")
	n.eventually(`one n1 [one/node] 1; map[one/node:n1 zone:a]; {"one":"n1"}`)
	_, stop := n.driver(csidriver.Config{Name: "one", Node: "n1", Most: 2}, "b.sock")
	n.eventually(`one n1 [one/node] 2; map[one/node:n1 zone:a]; {"one":"n1"}`)
	at := func() string { d, err := n.Get("one"); return fmt.Sprint(filepath.Base(d.plugin.Endpoint), err) }
	is := func(want string) {
		t.Helper()
		poll.UntilEqual(t, 20*time.Second, "the socket that is called", want, at)
	}
	is("b.sock<nil>")
	stop()
	is("a.sock<nil>")
}

// What a driver says that cannot be is refused, and it is told so.
func TestRefusals(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  csidriver.Config
		want string
	}{
		"no name for the node": {csidriver.Config{Name: "one"}, "it has no name for this node"},
		"another place":        {csidriver.Config{Name: "one", Node: "n2"}, `driver one reported "one/node":"n2" but existing label is "one/node":"n1"`},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			if c.cfg.Node == "n2" {
				_, stop := n.driver(csidriver.Config{Name: "one", Node: "n1"}, "first.sock")
				n.eventually(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
				stop()
				n.eventually(`; map[one/node:n1 zone:a]; `)
			}
			d, _ := n.driver(c.cfg, "reg.sock")
			if s := n.answer(d); s.PluginRegistered || !strings.Contains(s.Error, c.want) {
				t.Errorf("the driver was told %v", s)
			}
			if _, err := n.Get("one"); !errors.Is(err, ErrNotRegistered) {
				t.Errorf("it is called: %v", err)
			}
		})
	}
}

func TestVersions(t *testing.T) {
	for _, c := range []struct {
		versions []string
		want     string
	}{
		{[]string{"1.0.0"}, "1.0.0"}, {[]string{"0.3.0", "1.2.0", "1.11.0", "2.0.0"}, "1.11.0"}, {nil, "speaks versions []"}, {[]string{"0.3.0"}, "speaks versions [0.3.0]"}, {[]string{"x"}, `version "x"`},
	} {
		v, err := best(plugins.Plugin{Name: "one", Versions: c.versions})
		if got := fmt.Sprint(v, err); !strings.Contains(got, c.want) {
			t.Errorf("%v: %s", c.versions, got)
		}
	}
}

// A Node that was made anew has a CSINode of its own, or it would end with the earlier one.
func TestNodeMadeAnew(t *testing.T) {
	n := newNode(t)
	n.driver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.eventually(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	if err := n.client.Tracker().Update(v1.SchemeGroupVersion.WithResource("nodes"), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-2"}}, ""); err != nil {
		t.Fatal(err)
	}
	n.Drivers.told.wake()
	n.eventually(`one n1 [one/node] 0; map[one/node:n1]; {"one":"n1"}`)
	poll.Until(t, 20*time.Second, "the CSINode has the driver and is owned by the new Node", func() bool {
		o := n.csiNode().OwnerReferences
		return len(o) == 1 && o[0].UID == "node-2" && len(n.csiNode().Spec.Drivers) == 1
	})
}

func TestEnded(t *testing.T) {
	if Ended(errors.New("before the call")) || Ended(fs.ErrNotExist) {
		t.Error("an error of no answer says nothing of the calls before")
	}
}

// The number of volumes that fit may change while a driver runs.
func TestDriversAreCountedAgain(t *testing.T) {
	n := newNode(t)
	d, _ := n.driver(csidriver.Config{Name: "one", Node: "n1", Most: 7}, "reg.sock")
	n.eventually(`one n1 [one/node] 7; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.called("one")
	d.Fit(5)
	if err := n.CountNow(t.Context(), "one"); err != nil {
		t.Fatal(err)
	}
	n.eventually(`one n1 [one/node] 5; map[one/node:n1 zone:a]; {"one":"n1"}`)
}

// A node may be moved to another zone by its label: the driver that saw it elsewhere keeps nobody from registering.
func TestOneCollisionIsOneDriversOwn(t *testing.T) {
	n := newNode(t)
	n.driver(csidriver.Config{Name: "one", Node: "n1"}, "one.sock")
	n.eventually(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.called("one")
	if err := n.client.Tracker().Update(v1.SchemeGroupVersion.WithResource("nodes"), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "node-1", Labels: map[string]string{"one/node": "n7"}}}, ""); err != nil {
		t.Fatal(err)
	}
	d, _ := n.driver(csidriver.Config{Name: "two", Node: "n1"}, "two.sock")
	if s := n.answer(d); !s.PluginRegistered {
		t.Errorf("the other driver was told %v", s)
	}
	n.eventually(`one n1 [one/node] 0, two n1 [two/node] 0; map[one/node:n7 two/node:n1]; {"one":"n1","two":"n1"}`)
}

// A driver that goes while it is asked how many volumes fit has gone.
func TestDriverGoesWhileItIsCounted(t *testing.T) {
	n := newNode(t)
	d, _ := n.driver(csidriver.Config{Name: "one", Node: "n1"}, "reg.sock")
	n.eventually(`one n1 [one/node] 0; map[one/node:n1 zone:a]; {"one":"n1"}`)
	n.called("one")
	if err := d.Fail("NodeGetInfo", csidriver.Slow); err != nil {
		t.Fatal(err)
	}
	counted := make(chan error, 1)
	go func() { counted <- n.CountNow(t.Context(), "one") }()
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
	t.Log("the count ended with", <-counted) // as it may: its driver has gone
	n.Drivers.told.wake()
	n.eventually(`; map[one/node:n1 zone:a]; `)
	if len(n.Drivers.told.want) > 0 {
		t.Errorf("the cluster will be told of %v", n.Drivers.told.want)
	}
}
