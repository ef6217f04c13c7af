package power

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func (c *cluster) setReady(status corev1.ConditionStatus) {
	c.editNode(func(n *corev1.Node) {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
	})
}

func newWakeOnLANCluster(t *testing.T, noded http.HandlerFunc) *cluster {
	prerequisite.Programs(t, "ip")
	const setup = "ip link add lan type veth peer name switch && ip addr add 192.0.2.1/25 dev lan && ip link set lan up && ip link set switch up"
	check(t, exec.Command("sh", "-c", setup).Run())
	t.Cleanup(func() { check(t, exec.Command("ip", "link", "del", "lan").Run()) })
	server := httptest.NewServer(noded)
	t.Cleanup(server.Close)
	c := newCluster(t, machine.Spec{WakeOnLAN: &machine.WakeOnLAN{MAC: "00:00:5E:00:53:01"}})
	c.NodeTarget = func(node *corev1.Node) hostapi.Target {
		return hostapi.Endpoint{Client: server.Client(), URL: server.URL + "/" + node.Name}
	}
	c.editNode(func(n *corev1.Node) {
		n.Status.Addresses = []corev1.NodeAddress{{Address: nodeName}, {Address: "192.0.2.4"}}
	})
	c.setReady(corev1.ConditionTrue)
	return c
}

func TestWakeOnLAN_OffAndOn(t *testing.T) {
	requests := make(chan string, 10)
	c := newWakeOnLANCluster(t, func(_ http.ResponseWriter, r *http.Request) { requests <- r.Method + " " + r.RequestURI })
	c.submit(off)
	c.step()
	if got := c.step().Request; got.Phase != machine.PoweringOff || len(requests) != 1 {
		t.Fatalf("got the phase %s (%s) and %d requests to noded, want PoweringOff and 1", got.Phase, got.Message, len(requests))
	}
	if got, want := <-requests, "POST /host4/poweroff?bootID=first&mac=00%3A00%3A5e%3A00%3A53%3A01"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	c.setReady(corev1.ConditionUnknown)
	c.finish("")
	c.wantOffOnPurpose(true)
	if confirmed, err := c.ConfirmOff(t.Context(), nodeName); confirmed || !errors.Is(err, power.ErrNoBMC) {
		t.Errorf("ConfirmOff: got %t, %v, want ErrNoBMC", confirmed, err)
	}

	listener, packet := listenUDP(t, "192.0.2.127:9"), make([]byte, 200)
	check(t, listener.SetDeadline(time.Now().Add(time.Minute)))
	c.submit(on)
	c.step()
	n, err := listener.Read(packet)
	if want := strings.Repeat("\xff", 6) + strings.Repeat("\x00\x00\x5e\x00\x53\x01", 16); string(packet[:n]) != want {
		t.Fatalf("got the broadcast %x, %v, want %x", packet[:n], err, want)
	}
	_, err = c.Machines.Submit(t.Context(), c.node(), machine.Request{Action: machine.ActionOff, Requester: machine.ByOperator})
	wantError(t, err, "being woken")
	c.setReady(corev1.ConditionTrue)
	c.finish("")
	c.wantOffOnPurpose(false)
}

func TestWakeOnLAN_RefusedPowerOffs(t *testing.T) {
	c := newWakeOnLANCluster(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no such interface", http.StatusConflict) })
	c.submit(off)
	c.finish("no such interface")
	c.wantOffOnPurpose(false)
	c.submit(machine.Request{Action: machine.ActionOff, Hard: true})
	c.finish("cannot be cut")
	c.setReady(corev1.ConditionUnknown)
	c.submit(off)
	c.finish("power button")
	c.editNode(func(n *corev1.Node) { n.Status.Addresses = nil })
	c.submit(off)
	c.finish("spec.wakeOnLAN.broadcast")
}
