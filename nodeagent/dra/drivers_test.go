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

	"github.com/tripod-cluster/tripod/internal/poll"
)

func TestADriverOfAnUnknownVersionIsToldSo(t *testing.T) {
	if why := next(t, newNode(t, nil).start("a", "", "v1alpha4.Node").told); !strings.Contains(why, "this node calls v1.DRAPlugin or v1beta1.DRAPlugin") {
		t.Errorf("told %q", why)
	}
}

func TestTheNewestInstanceThatAnswersIsCalled(t *testing.T) {
	n, p := newNode(t, nil), podWith("p", "x")
	n.claim("x", []*v1.Pod{p}, "r a 1")
	old, newer := n.driver("a", "-old"), n.driver("a", "-new")
	n.prepared(p, "")
	newer.heard("prepare x")
	newer.server.Stop()
	old.called()
	n.released(p, "")
	old.heard("unprepare x")
	old.end()
	poll.Until(t, time.Minute, "no instance answers", func() bool {
		_, err := n.Drivers.pick("a")
		return err != nil
	})
	n.prepared(p, "DRA driver a does not answer at "+newer.socket)
	n.nothingLeft()
	n.driver("a", "-new")
	n.prepared(p, "")
}

func (n *node) wipes(driver string) {
	n.t.Helper()
	if got := next(n.t, n.wiped); got != "spec.driver="+driver+",spec.nodeName=n1" {
		n.t.Errorf("deleted are the slices with %s, want those of %s", got, driver)
	}
}

func TestSlicesGoWithTheirDriver(t *testing.T) {
	const delay = time.Second
	n := newNode(t, func(d *Drivers) { d.goneAfter, d.again = delay, 10*time.Millisecond })
	replaced, restarted, ends, dies := n.driver("replaced", "-old"), n.driver("restarted", ""), n.driver("ends", ""), n.driver("dies", "")
	n.driver("replaced", "-new")
	replaced.end()
	restarted.end()
	n.driver("restarted", "")
	began := time.Now()
	ends.end()
	n.wipes("ends") // the others would have come before
	if took := time.Since(began); took < delay {
		t.Errorf("deleted after %s", took)
	}
	n.apiAway(true)
	n.api.ClearActions()
	dies.server.Stop()
	poll.Until(t, time.Minute, "it is tried in vain", func() bool { return len(n.api.Actions()) > 1 })
	n.apiAway(false)
	n.wipes("dies")
}

func TestAtAStartOnlyDriversThatAreThereKeepTheirSlices(t *testing.T) {
	slice := func(driver string) *resourceapi.ResourceSlice {
		return &resourceapi.ResourceSlice{ObjectMeta: metav1.ObjectMeta{Name: driver}, Spec: resourceapi.ResourceSliceSpec{Driver: driver, NodeName: new("n1")}}
	}
	n := newNode(t, func(d *Drivers) { d.startWithin = time.Hour }, slice("a-stays"), slice("b-went"))
	a := n.driver("a-stays", "")
	n.apiAway(true)
	n.tune = func(d *Drivers) { d.startWithin = 10 * time.Millisecond }
	n.restart()
	a.called()
	n.apiAway(false)
	n.wipes("b-went")
	n.stop()
	if len(n.wiped) > 0 || len(n.Drivers.away) > 0 && !n.Drivers.away["a-stays"].After(time.Now()) {
		t.Errorf("more is deleted: %v", n.Drivers.away)
	}
}

func TestPodsHearOfTheirDevicesHealth(t *testing.T) {
	for _, version := range []string{healthpb.DRAResourceHealthService, healthalpha.DRAResourceHealthService} {
		n, p, other := newNode(t, func(d *Drivers) { d.again = 10 * time.Millisecond }), podWith("p", "x"), podWith("other", "y")
		a := n.driver("a", "", drapb.DRAPluginService, version)
		p.Spec.Containers[0].Resources.Claims[0].Request = "r"
		n.claim("x", []*v1.Pod{p}, "r a 1", "s a 2")
		n.claim("y", []*v1.Pod{other}, "r a 3")
		n.prepared(p, "")
		n.prepared(other, "")
		say := func(h healthpb.HealthStatus, message string, seconds int64) {
			a.health <- &healthpb.DeviceHealth{Device: &healthpb.DeviceIdentifier{PoolName: "pool", DeviceName: "1"}, Health: h, Message: message, HealthCheckTimeoutSeconds: seconds}
		}
		becomes := func(want string) {
			t.Helper()
			if pod := next(t, n.changes); pod != p.UID {
				t.Errorf("told of pod %s", pod)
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
		say(healthpb.HealthStatus_HEALTHY, "", 0)
		becomes("Healthy")
		say(healthpb.HealthStatus_HEALTHY, "", 0) // no news
		say(healthpb.HealthStatus_UNHEALTHY, "too hot", 0)
		becomes("Unhealthy too hot")
		a.health <- nil
		becomes("Unknown")
		say(healthpb.HealthStatus_HEALTHY, "", 1)
		becomes("Healthy")
		becomes("Unknown")
	}
}

func TestALongMessageIsCutToWhatTheAPITakes(t *testing.T) {
	m := reports{}.with([]*healthpb.DeviceHealth{{Message: strings.Repeat("°", 1000)}}, time.Now())[deviceID{}].message
	if len(m) > v1.ResourceHealthMessageMaxLength || !utf8.ValidString(m) || !strings.HasSuffix(m, "°...") {
		t.Errorf("%d bytes: %q", len(m), m)
	}
}
