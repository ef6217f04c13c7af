package nodeagent

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestWorker_SandboxWithoutAnAddressIsReplaced(t *testing.T) {
	for hostNetwork, want := range map[bool]bool{false: true, true: false} {
		h, p := newHost(t), podOf("p", "-/-/-/-")
		h.noAddress, p.Spec.HostNetwork = true, hostNetwork
		h.run(p)
		agentOn(t, h, t.TempDir()).tell(p)
		if got := h.calls("p-a stopped") > 0; got != want {
			t.Errorf("hostNetwork %v: got stopped = %v, want %v", hostNetwork, got, want)
		}
	}
}

func TestWorker_PreStopRunsAfterAFailedPostStart(t *testing.T) {
	var called atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called.Store(true) }))
	defer s.Close()
	h, p, at := newHost(t), podOf("p", "-/-/-/-"), netip.MustParseAddrPort(s.Listener.Addr().String())
	p.Spec.EnableServiceLinks = new(false)
	c := &p.Spec.Containers[0]
	c.Lifecycle = &v1.Lifecycle{
		PostStart: &v1.LifecycleHandler{HTTPGet: &v1.HTTPGetAction{Port: intstr.FromString("unknown")}},
		PreStop:   &v1.LifecycleHandler{HTTPGet: &v1.HTTPGetAction{Host: at.Addr().String(), Port: intstr.FromInt32(int32(at.Port()))}},
	}
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	n.tell(p)
	_, err := n.workers.get(p.UID).start(t.Context(), p, c, &runtimeapi.Image{}, &pods.Sandbox{}, pods.Input{Pod: p}, pods.Action{})
	if err == nil || !called.Load() || h.calls("p-a stopped") != 1 {
		t.Errorf("got %v, preStop called = %v and the calls %q, want an error, the hook and a stop", err, called.Load(), h.took())
	}
}

// securityContextOf returns the security context that the runtime would get for a pod's first container.
func (n *rig) securityContextOf(p *v1.Pod) *runtimeapi.LinuxContainerSecurityContext {
	n.t.Helper()
	p.Spec.EnableServiceLinks = new(false)
	n.watch.onPodAddedOrChanged(p)
	if err := n.volumes.Prepare(n.t.Context(), p); err != nil {
		n.t.Fatal(err)
	}
	cfg, err := n.workers.get(p.UID).containerConfig(n.t.Context(), p, &p.Spec.Containers[0], &runtimeapi.Image{}, &pods.Sandbox{}, pods.Input{Pod: p}, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	return cfg.Linux.SecurityContext
}

func TestContainerConfig_SeccompProfileInKubeletsDirectory(t *testing.T) {
	state, kubelet := t.TempDir(), t.TempDir()
	for _, file := range []string{state + "/seccomp/both.json", kubelet + "/seccomp/both.json", kubelet + "/seccomp/operator/app.json"} {
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for profile, root := range map[string]string{"both.json": state, "operator/app.json": kubelet, "missing.json": state} {
		n, p := agentOn(t, newHost(t), state), podOf("p", "-/-/-/-")
		n.cfg.KubeletPods = kubelet + "/pods"
		n.rewire()
		p.Spec.SecurityContext = &v1.PodSecurityContext{SeccompProfile: &v1.SeccompProfile{Type: v1.SeccompProfileTypeLocalhost, LocalhostProfile: &profile}}
		if got, want := n.securityContextOf(p).Seccomp.LocalhostRef, root+"/seccomp/"+profile; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
