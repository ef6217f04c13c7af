package dra

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	v1 "k8s.io/api/core/v1"
	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	healthpb "k8s.io/kubelet/pkg/apis/dra-health/v1"
	healthalpha "k8s.io/kubelet/pkg/apis/dra-health/v1alpha1"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestRegister_RejectsUnsupportedVersion(t *testing.T) {
	if why := receive(t, newNode(t, nil).startDriverWithoutWaiting("a", "", "v1alpha4.Node").registrationErrs); !strings.Contains(why, "this node calls v1.DRAPlugin or v1beta1.DRAPlugin") {
		t.Errorf("got registration error %q, want the supported versions", why)
	}
}

func TestDrivers_UsesNewestConnectedInstance(t *testing.T) {
	n, p := newNode(t, nil), podWithClaims("p", "x")
	n.addClaim("x", []*v1.Pod{p}, "r a 1")
	old, newer := n.startDriver("a", "-old"), n.startDriver("a", "-new")
	n.expectPrepare(p, "")
	newer.expectCalls("prepare x")
	newer.server.Stop()
	old.waitUntilActive()
	n.expectRelease(p, "")
	old.expectCalls("unprepare x")
	old.shutdown()
	poll.Until(t, time.Minute, "no instance answers", func() bool {
		_, err := n.Drivers.pickInstance("a")
		return err != nil
	})
	n.expectPrepare(p, "DRA driver a does not answer at "+newer.socket)
	n.expectNoState()
	n.startDriver("a", "-new")
	n.expectPrepare(p, "")
}

func (n *testNode) expectResourceSlicesDeleted(driver string) {
	n.t.Helper()
	if got := receive(n.t, n.deletedSliceSelectors); got != "spec.driver="+driver+",spec.nodeName=n1" {
		n.t.Errorf("deleted slices with selector %s, want driver %s", got, driver)
	}
}

func TestWipeSlices_DriverDisconnects(t *testing.T) {
	const delay = time.Second
	n := newNode(t, func(d *Drivers) { d.sliceWipeDelay, d.retryInterval = delay, 10*time.Millisecond })
	replaced, restarted, ends, dies := n.startDriver("replaced", "-old"), n.startDriver("restarted", ""), n.startDriver("ends", ""), n.startDriver("dies", "")
	n.startDriver("replaced", "-new")
	replaced.shutdown()
	restarted.shutdown()
	n.startDriver("restarted", "")
	began := time.Now()
	ends.shutdown()
	n.expectResourceSlicesDeleted("ends") // a wrong deletion for the other drivers would have come first
	if took := time.Since(began); took < delay {
		t.Errorf("deleted after %s", took)
	}
	n.setAPIDown(true)
	n.api.ClearActions()
	dies.server.Stop()
	poll.Until(t, time.Minute, "the failed deletion is retried", func() bool { return len(n.api.Actions()) > 1 })
	n.setAPIDown(false)
	n.expectResourceSlicesDeleted("dies")
}

func TestWipeSlices_AtStartup(t *testing.T) {
	slice := func(driver string) *resourceapi.ResourceSlice {
		return &resourceapi.ResourceSlice{ObjectMeta: metav1.ObjectMeta{Name: driver}, Spec: resourceapi.ResourceSliceSpec{Driver: driver, NodeName: new("n1")}}
	}
	n := newNode(t, func(d *Drivers) { d.startupSliceWipeDelay = time.Hour }, slice("a-stays"), slice("b-went"))
	a := n.startDriver("a-stays", "")
	n.setAPIDown(true)
	n.configureDrivers = func(d *Drivers) { d.startupSliceWipeDelay = 10 * time.Millisecond }
	n.restart()
	a.waitUntilActive()
	n.setAPIDown(false)
	n.expectResourceSlicesDeleted("b-went")
	n.stop()
	if len(n.deletedSliceSelectors) > 0 || len(n.Drivers.sliceWipeTimeByDriver) > 0 && !n.Drivers.sliceWipeTimeByDriver["a-stays"].After(time.Now()) {
		t.Errorf("unexpected deletions: %v", n.Drivers.sliceWipeTimeByDriver)
	}
}

func TestHealth_NotifiesPods(t *testing.T) {
	for _, version := range []string{healthpb.DRAResourceHealthService, healthalpha.DRAResourceHealthService} {
		n, p, other := newNode(t, func(d *Drivers) { d.retryInterval = 10 * time.Millisecond }), podWithClaims("p", "x"), podWithClaims("other", "y")
		a := n.startDriver("a", "", drapb.DRAPluginService, version)
		p.Spec.Containers[0].Resources.Claims[0].Request = "r"
		n.addClaim("x", []*v1.Pod{p}, "r a 1", "s a 2")
		n.addClaim("y", []*v1.Pod{other}, "r a 3")
		n.expectPrepare(p, "")
		n.expectPrepare(other, "")
		sendHealth := func(h healthpb.HealthStatus, message string, seconds int64) {
			a.health <- &healthpb.DeviceHealth{Device: &healthpb.DeviceIdentifier{PoolName: "pool", DeviceName: "1"}, Health: h, Message: message, HealthCheckTimeoutSeconds: seconds}
		}
		expectHealth := func(want string) {
			t.Helper()
			if pod := receive(t, n.changedPods); pod != p.UID {
				t.Errorf("got a notification for unrelated pod %s", pod)
			}
			all := n.Health(p, "c")
			h := all[0].Resources[0]
			got := fmt.Sprint(len(all), len(all[0].Resources), " ", all[0].Name, " ", h.ResourceID, " ", h.Health)
			if h.Message != nil {
				got += " " + *h.Message
			}
			if got != "1 1 claim:x/r a/dev=1 "+want {
				t.Fatalf("%s: %s, want %s", version, got, want)
			}
		}
		sendHealth(healthpb.HealthStatus_HEALTHY, "", 0)
		expectHealth("Healthy")
		sendHealth(healthpb.HealthStatus_HEALTHY, "", 0) // unchanged, so no notification
		sendHealth(healthpb.HealthStatus_UNHEALTHY, "too hot", 0)
		expectHealth("Unhealthy too hot")
		a.health <- nil
		expectHealth("Unknown")
		sendHealth(healthpb.HealthStatus_HEALTHY, "", 1)
		expectHealth("Healthy")
		expectHealth("Unknown")
	}
}

func TestHealth_TruncatesLongMessage(t *testing.T) {
	m := healthReports{}.merge([]*healthpb.DeviceHealth{{Message: strings.Repeat("°", 1000)}}, time.Now())[deviceID{}].message
	if len(m) > v1.ResourceHealthMessageMaxLength || !utf8.ValidString(m) || !strings.HasSuffix(m, "°...") {
		t.Errorf("%d bytes: %q", len(m), m)
	}
}
