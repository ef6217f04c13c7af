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

// runInBackground runs f until the test ends.
func runInBackground(t *testing.T, f func(context.Context)) {
	var wg sync.WaitGroup
	wg.Go(func() { f(t.Context()) })
	t.Cleanup(wg.Wait)
}

// serve returns when plugins can register.
func serve(t *testing.T, p *Plugins) {
	runInBackground(t, func(ctx context.Context) { _ = p.Serve(ctx) })
	plugintest.Eventually(t, true, func() bool { _, err := os.Stat(p.cfg.Dir + "/kubelet.sock"); return err == nil })
}

func startAndRegister(t *testing.T, dir, socket string, devices ...string) *plugintest.Plugin {
	t.Helper()
	p := plugintest.Start(t, filepath.Join(dir, socket), false, devices...)
	if err := plugintest.Register(t.Context(), dir, &api.RegisterRequest{Version: api.Version, Endpoint: socket, ResourceName: gpu}); err != nil {
		t.Fatal(err)
	}
	return p
}

// offer returns "ALLOCATABLE of CAPACITY" for a Node that reports the given capacity.
func offer(p *Plugins, reported string) string {
	capacity, allocatable := p.Offer(v1.ResourceList{gpu: resource.MustParse(reported)})
	c, ok := capacity[gpu]
	if !ok {
		return "nothing"
	}
	a := allocatable[gpu]
	return fmt.Sprint(a.Value(), " of ", c.Value())
}

func waitForOffer(t *testing.T, p *Plugins, want string) {
	t.Helper()
	plugintest.Eventually(t, want, func() string { return offer(p, "0") })
}

func TestOffer_FollowsDeviceList(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir, func() {})
	serve(t, p)
	first := startAndRegister(t, dir, "a.sock", "a", "b")
	waitForOffer(t, p, "2 of 2")
	first.List("a", "b!", "c")
	waitForOffer(t, p, "2 of 3")
	if got := fmt.Sprint([]v1.ResourceHealthStatus{p.Health(gpu, "a"), p.Health(gpu, "b"), p.Health(gpu, "x")}); got != "[Healthy Unhealthy Unknown]" {
		t.Error(got)
	}

	second := startAndRegister(t, dir, "b.sock", "a")
	waitForOffer(t, p, "1 of 1")
	second.Stop()
	waitForOffer(t, p, "2 of 3")
	stale, err := p.Get(gpu)
	if err != nil {
		t.Fatal(err)
	}
	first.Stop()
	waitForOffer(t, p, "0 of 3")
	if _, err := stale.Allocate(t.Context(), []string{"a"}); !errors.Is(err, ErrDisconnected) {
		t.Errorf("Allocate on a disconnected plugin: got %v, want the disconnected error", err)
	}
	startAndRegister(t, dir, "a.sock", "a", "b", "c")
	waitForOffer(t, p, "3 of 3")
}

func TestRegister_ViaPluginRegistry(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, plugintest.Dir(t), func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a")
	runInBackground(t, plugins.New(dir, map[string]plugins.Handler{pluginregistration.DevicePlugin: p}, p.cfg.Log).Run)
	waitForOffer(t, p, "1 of 1")
	if err := os.Remove(plugin.Socket); err != nil {
		t.Fatal(err)
	}
	waitForOffer(t, p, "0 of 1")
}

func TestRegister_RejectsInvalid(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir+"/plugins", func() {})
	serve(t, p)
	plugintest.Start(t, dir+"/plugins/a.sock", false, "a")
	plugintest.Start(t, dir+"/outside.sock", false, "a")
	for want, req := range map[string]*api.RegisterRequest{
		"this node requires v1beta1":          {Version: "v1alpha", Endpoint: "a.sock", ResourceName: gpu},
		`"cpu" is not an extended`:            {Version: api.Version, Endpoint: "a.sock", ResourceName: "cpu"},
		`kubernetes.io/x" is not an extended`: {Version: api.Version, Endpoint: "a.sock", ResourceName: "kubernetes.io/x"},
		"is not a socket in":                  {Version: api.Version, Endpoint: "../outside.sock", ResourceName: gpu},
	} {
		if err := plugintest.Register(t.Context(), p.cfg.Dir, req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %s: %v", want, err)
		}
	}
}

// After a restart, noded makes plugins register again and waits for the grace period. The resource's capacity is then
// zero until another component sets it.
func TestPlugins_GracePeriodExpires(t *testing.T) {
	dir := plugintest.Dir(t)
	p := open(t, dir, func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a", "b")
	if err := p.Register(t.Context(), plugin.Info()); err != nil {
		t.Fatal(err)
	}
	waitForOffer(t, p, "2 of 2")
	p.Close()
	serve(t, open(t, dir, func() {}))
	if _, err := os.Stat(plugin.Socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the plugin's socket: %v", err)
	}

	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{})
		p, began := open(t, dir, func() { close(changed) }), time.Now()
		check := func(reported, want string, health v1.ResourceHealthStatus, err error) {
			t.Helper()
			_, getErr := p.Get(gpu)
			if got := offer(p, reported); got != want || p.Health(gpu, "a") != health || !errors.Is(getErr, err) || p.Supplies(gpu) != (want != "nothing") {
				t.Errorf("%s, %s, %v", got, p.Health(gpu, "a"), getErr)
			}
		}
		check("2", "0 of 2", v1.ResourceHealthStatusHealthy, ErrDisconnected)
		if <-changed; time.Since(began) != Grace {
			t.Errorf("given up after %s", time.Since(began))
		}
		check("2", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		check("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		p = open(t, dir, func() {})
		check("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		check("7", "nothing", v1.ResourceHealthStatusUnknown, ErrGone)
	})
}
