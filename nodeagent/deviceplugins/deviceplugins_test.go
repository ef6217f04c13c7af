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

const gpuResource = plugintest.Resource

func openPlugins(t *testing.T, dir string, changed func()) *Plugins {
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

// serveRegistration returns when plugins can register.
func serveRegistration(t *testing.T, p *Plugins) {
	runInBackground(t, func(ctx context.Context) { _ = p.Serve(ctx) })
	plugintest.Eventually(t, true, func() bool { _, err := os.Stat(p.cfg.Dir + "/kubelet.sock"); return err == nil })
}

func startAndRegister(t *testing.T, dir, socket string, devices ...string) *plugintest.Plugin {
	t.Helper()
	p := plugintest.Start(t, filepath.Join(dir, socket), false, devices...)
	if err := plugintest.Register(t.Context(), dir, &api.RegisterRequest{Version: api.Version, Endpoint: socket, ResourceName: gpuResource}); err != nil {
		t.Fatal(err)
	}
	return p
}

// formatAllocatable returns "ALLOCATABLE of CAPACITY" for a Node that reports the given capacity.
func formatAllocatable(p *Plugins, reported string) string {
	capacity, allocatable := p.Offer(v1.ResourceList{gpuResource: resource.MustParse(reported)})
	c, ok := capacity[gpuResource]
	if !ok {
		return "nothing"
	}
	a := allocatable[gpuResource]
	return fmt.Sprint(a.Value(), " of ", c.Value())
}

func waitForAllocatable(t *testing.T, p *Plugins, want string) {
	t.Helper()
	plugintest.Eventually(t, want, func() string { return formatAllocatable(p, "0") })
}

func TestOffer_FollowsDeviceList(t *testing.T) {
	dir := plugintest.Dir(t)
	p := openPlugins(t, dir, func() {})
	serveRegistration(t, p)
	first := startAndRegister(t, dir, "a.sock", "a", "b")
	waitForAllocatable(t, p, "2 of 2")
	first.List("a", "b!", "c")
	waitForAllocatable(t, p, "2 of 3")
	if got := fmt.Sprint([]v1.ResourceHealthStatus{p.Health(gpuResource, "a"), p.Health(gpuResource, "b"), p.Health(gpuResource, "x")}); got != "[Healthy Unhealthy Unknown]" {
		t.Error(got)
	}

	second := startAndRegister(t, dir, "b.sock", "a")
	waitForAllocatable(t, p, "1 of 1")
	second.Stop()
	waitForAllocatable(t, p, "2 of 3")
	stale, err := p.Get(gpuResource)
	if err != nil {
		t.Fatal(err)
	}
	first.Stop()
	waitForAllocatable(t, p, "0 of 3")
	if _, err := stale.Allocate(t.Context(), []string{"a"}); !errors.Is(err, ErrDisconnected) {
		t.Errorf("Allocate on a disconnected plugin: got %v, want the disconnected error", err)
	}
	startAndRegister(t, dir, "a.sock", "a", "b", "c")
	waitForAllocatable(t, p, "3 of 3")
}

func TestRegister_ViaPluginRegistry(t *testing.T) {
	dir := plugintest.Dir(t)
	p := openPlugins(t, plugintest.Dir(t), func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a")
	runInBackground(t, plugins.New(dir, map[string]plugins.Handler{pluginregistration.DevicePlugin: p}, p.cfg.Log).Run)
	waitForAllocatable(t, p, "1 of 1")
	if err := os.Remove(plugin.Socket); err != nil {
		t.Fatal(err)
	}
	waitForAllocatable(t, p, "0 of 1")
}

func TestRegister_RejectsInvalid(t *testing.T) {
	dir := plugintest.Dir(t)
	p := openPlugins(t, dir+"/plugins", func() {})
	serveRegistration(t, p)
	plugintest.Start(t, dir+"/plugins/a.sock", false, "a")
	plugintest.Start(t, dir+"/outside.sock", false, "a")
	for want, req := range map[string]*api.RegisterRequest{
		"this node requires v1beta1":          {Version: "v1alpha", Endpoint: "a.sock", ResourceName: gpuResource},
		`"cpu" is not an extended`:            {Version: api.Version, Endpoint: "a.sock", ResourceName: "cpu"},
		`kubernetes.io/x" is not an extended`: {Version: api.Version, Endpoint: "a.sock", ResourceName: "kubernetes.io/x"},
		"is not a socket in":                  {Version: api.Version, Endpoint: "../outside.sock", ResourceName: gpuResource},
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
	p := openPlugins(t, dir, func() {})
	plugin := plugintest.Start(t, dir+"/a.sock", false, "a", "b")
	if err := p.Register(t.Context(), plugin.Info()); err != nil {
		t.Fatal(err)
	}
	waitForAllocatable(t, p, "2 of 2")
	p.Close()
	serveRegistration(t, openPlugins(t, dir, func() {}))
	if _, err := os.Stat(plugin.Socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the plugin's socket: %v", err)
	}

	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{})
		p, began := openPlugins(t, dir, func() { close(changed) }), time.Now()
		check := func(reported, want string, health v1.ResourceHealthStatus, err error) {
			t.Helper()
			_, getErr := p.Get(gpuResource)
			if got := formatAllocatable(p, reported); got != want || p.Health(gpuResource, "a") != health || !errors.Is(getErr, err) || p.Supplies(gpuResource) != (want != "nothing") {
				t.Errorf("%s, %s, %v", got, p.Health(gpuResource, "a"), getErr)
			}
		}
		check("2", "0 of 2", v1.ResourceHealthStatusHealthy, ErrDisconnected)
		if <-changed; time.Since(began) != Grace {
			t.Errorf("given up after %s", time.Since(began))
		}
		check("2", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		check("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		p = openPlugins(t, dir, func() {})
		check("0", "0 of 0", v1.ResourceHealthStatusUnknown, ErrGone)
		check("7", "nothing", v1.ResourceHealthStatusUnknown, ErrGone)
	})
}
