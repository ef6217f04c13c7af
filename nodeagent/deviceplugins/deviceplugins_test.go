package deviceplugins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
	pluginregistration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins/plugintest"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

const gpu = plugintest.Resource

func open(t *testing.T, dir string, changed func()) *Plugins {
	p := New(Config{Dir: dir, StateFile: filepath.Join(dir, "state.json"), Changed: changed, Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(p.Close)
	return p
}

// beside runs f until the test ends.
func beside(t *testing.T, f func(context.Context)) {
	var wg sync.WaitGroup
	wg.Go(func() { f(t.Context()) })
	t.Cleanup(wg.Wait)
}

// serve returns when plugins can register.
func serve(t *testing.T, p *Plugins) {
	beside(t, func(ctx context.Context) { _ = p.Serve(ctx) })
	plugintest.Eventually(t, true, func() bool { _, err := os.Stat(p.cfg.Dir + "/kubelet.sock"); return err == nil })
}

func join(t *testing.T, dir, socket string, devices ...string) *plugintest.Plugin {
	t.Helper()
	p := plugintest.Start(t, filepath.Join(dir, socket), false, devices...)
	if err := plugintest.Register(t.Context(), dir, &api.RegisterRequest{Version: api.Version, Endpoint: socket, ResourceName: gpu}); err != nil {
		t.Fatal(err)
	}
	return p
}

// offer is "ALLOCATABLE of CAPACITY" for a Node that says a capacity.
func offer(p *Plugins, told string) string {
	capacity, allocatable := p.Offer(v1.ResourceList{gpu: resource.MustParse(told)})
	c, ok := capacity[gpu]
	if !ok {
		return "nothing"
	}
	a := allocatable[gpu]
	return fmt.Sprint(a.Value(), " of ", c.Value())
}

func offers(t *testing.T, p *Plugins, want string) {
	t.Helper()
	plugintest.Eventually(t, want, func() string { return offer(p, "0") })
}

func TestTheOfferFollowsThePlugin(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir, func() {})
	serve(t, p)
	first := join(t, dir, "a.sock", "a", "b")
	offers(t, p, "2 of 2")
	first.List("a", "b!", "c")
	offers(t, p, "2 of 3")
	if got := fmt.Sprint([]v1.ResourceHealthStatus{p.Health(gpu, "a"), p.Health(gpu, "b"), p.Health(gpu, "x")}); got != "[Healthy Unhealthy Unknown]" {
		t.Error(got)
	}

	second := join(t, dir, "b.sock", "a")
	offers(t, p, "1 of 1")
	second.Stop()
	offers(t, p, "2 of 3")
	was, err := p.Get(gpu)
	if err != nil {
		t.Fatal(err)
	}
	first.Stop()
	offers(t, p, "0 of 3")
	if _, err := was.Allocate(t.Context(), []string{"a"}); !errors.Is(err, ErrAway) {
		t.Errorf("a call of one that left: %v", err)
	}
	join(t, dir, "a.sock", "a", "b", "c")
	offers(t, p, "3 of 3")
}

func TestAPluginOfTheRegistry(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, plugintest.Dir(t), func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a")
	beside(t, plugins.New(dir, map[string]plugins.Handler{pluginregistration.DevicePlugin: p}, p.cfg.Log).Run)
	offers(t, p, "1 of 1")
	if err := os.Remove(plugin.Socket); err != nil {
		t.Fatal(err)
	}
	offers(t, p, "0 of 1")
}

func TestWrongRegistrationsAreRefused(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir+"/plugins", func() {})
	serve(t, p)
	plugintest.Start(t, dir+"/plugins/a.sock", false, "a")
	plugintest.Start(t, dir+"/outside.sock", false, "a")
	for want, req := range map[string]*api.RegisterRequest{
		"and this node v1beta1":     {Version: "v1alpha", Endpoint: "a.sock", ResourceName: gpu},
		`"cpu" is no name`:          {Version: api.Version, Endpoint: "a.sock", ResourceName: "cpu"},
		`kubernetes.io/x" is no na`: {Version: api.Version, Endpoint: "a.sock", ResourceName: "kubernetes.io/x"},
		"is no socket in":           {Version: api.Version, Endpoint: "../outside.sock", ResourceName: gpu},
	} {
		if err := plugintest.Register(t.Context(), p.cfg.Dir, req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %s: %v", want, err)
		}
	}
}

// The next noded makes plugins register again and expects them for a while. Then their resource is none of the node's, and
// stays so until somebody else says that there is some.
func TestAPluginThatDoesNotComeBack(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir, func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a", "b")
	if err := p.Register(t.Context(), plugin.Who()); err != nil {
		t.Fatal(err)
	}
	offers(t, p, "2 of 2")
	p.Close()
	serve(t, open(t, dir, func() {}))
	if _, err := os.Stat(plugin.Socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the plugin's socket: %v", err)
	}

	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{})
		p, began := open(t, dir, func() { close(changed) }), time.Now()
		is := func(told, want string, health v1.ResourceHealthStatus, err error) {
			t.Helper()
			_, why := p.Get(gpu)
			if got := offer(p, told); got != want || p.Health(gpu, "a") != health || !errors.Is(why, err) || p.Supplies(gpu) != (want != "nothing") {
				t.Errorf("%s, %s, %v", got, p.Health(gpu, "a"), why)
			}
		}
		is("2", "0 of 2", v1.ResourceHealthStatusHealthy, ErrAway)
		if <-changed; time.Since(began) != Grace {
			t.Errorf("given up after %s", time.Since(began))
		}
		is("2", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		is("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		p = open(t, dir, func() {})
		is("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		is("7", "nothing", v1.ResourceHealthStatusUnknown, ErrGone)
	})
}
