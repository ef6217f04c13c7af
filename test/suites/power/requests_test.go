package power

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
)

var (
	on            = machine.Request{Action: machine.ActionOn}
	off           = machine.Request{Action: machine.ActionOff}
	autoscalerOff = machine.Request{Action: machine.ActionOff, Requester: machine.ByAutoscaler}
)

func TestRequests_WithEachBMC(t *testing.T) {
	redfish := func(quirks bmcsim.Quirks) func(*testing.T, bmcsim.Host) machine.Spec {
		return func(t *testing.T, h bmcsim.Host) machine.Spec {
			return bmcsim.StartRedfish(t, loopback, h, quirks).Spec()
		}
	}
	for name, start := range map[string]func(*testing.T, bmcsim.Host) machine.Spec{
		"ipmi_sim":       func(t *testing.T, h bmcsim.Host) machine.Spec { return bmcsim.StartIPMI(t, loopback, h).Spec() },
		"no quirks":      redfish(bmcsim.Quirks{}),
		"action info":    redfish(bmcsim.Quirks{ActionInfo: true, ResetStatus: http.StatusOK}),
		"many conflicts": redfish(bmcsim.Quirks{ConflictsAfterOff: 6}),
		"all quirks":     redfish(bmcsim.AllQuirks),
	} {
		t.Run(name, func(t *testing.T) {
			h := &host{}
			c := newCluster(t, start(t, h.simulated()))
			if status := c.step(); status.Power != machine.PowerOn || status.Problem != "" {
				t.Fatalf("got %+v, want On without a problem", status)
			}
			c.run(on)
			c.run(off)
			c.run(off)
			c.wantOffOnPurpose(true)
			c.run(on)
			c.wantOffOnPurpose(false)
			c.run(machine.Request{Action: machine.ActionCycle, Hard: true})
			h.wantActions(t, "shutdown", "on", "cut", "on")

			c.run(machine.Request{Action: machine.ActionOff, Hard: true})
			if confirmed, err := c.ConfirmOff(t.Context(), nodeName); !confirmed || !h.off.Load() {
				t.Errorf("after a power cut: got %t, %v, want a confirmation", confirmed, err)
			}
			if got := c.step().Reason; !strings.Contains(got, "by operator") {
				t.Errorf("got the reason %q, want it to name the operator", got)
			}
		})
	}
}

// Each change happens after the request was stored, because the checks must hold when the command is sent.
func TestPowerOff_Preconditions(t *testing.T) {
	addPod := func(owner string) func(*cluster) {
		return func(c *cluster) {
			meta := metav1.ObjectMeta{Name: "web", OwnerReferences: []metav1.OwnerReference{{Kind: owner, Controller: new(true)}}}
			_, err := c.Kube.CoreV1().Pods("shop").Create(c.t.Context(), &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: nodeName}}, metav1.CreateOptions{})
			check(c.t, err)
		}
	}
	makePeer := func(c *cluster) { c.voters = map[string]bool{nodeName: true, "b": true, "c": true} }
	suspend := func(c *cluster) {
		c.editNode(func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: autoscaling.SuspendedTaint}} })
	}
	switchOffPeerWithLabel := func(key, value string) func(*cluster) {
		return func(c *cluster) {
			makePeer(c)
			node := c.addHost("renamed", otherUUID, machine.Spec{})
			node.Labels = map[string]string{key: value}
			_, err := c.Kube.CoreV1().Nodes().Update(c.t.Context(), node, metav1.UpdateOptions{})
			check(c.t, err)
			_, err = c.Machines.Submit(c.t.Context(), node, off)
			check(c.t, err)
		}
	}
	addAnnotatedPod := func(c *cluster) {
		suspend(c)
		meta := metav1.ObjectMeta{Name: "agent", Annotations: map[string]string{"cluster-autoscaler.kubernetes.io/daemonset-pod": "true"}}
		_, err := c.Kube.CoreV1().Pods("shop").Create(c.t.Context(), &corev1.Pod{ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: nodeName}}, metav1.CreateOptions{})
		check(c.t, err)
	}
	forced := machine.Request{Action: machine.ActionOff, IgnorePods: true}
	for name, tc := range map[string]struct {
		request machine.Request
		change  func(*cluster)
		failure string
	}{
		"restored snapshot": {off, func(c *cluster) { c.Machines.ClusterID++ }, "restored"},
		"old request":       {off, func(c *cluster) { c.timeShift = time.Hour }, "expired"},
		"reboot":            {off, func(c *cluster) { c.editNode(func(n *corev1.Node) { n.Status.NodeInfo.BootID = "second" }) }, "has booted"},
		"wrong BMC":         {forced, func(c *cluster) { c.editNode(func(n *corev1.Node) { n.Status.NodeInfo.SystemUUID = otherUUID }) }, "system UUID"},
		"duplicate UUID":    {forced, func(c *cluster) { c.addHost("clone", hostUUID, machine.Spec{}) }, "same system UUID"},
		"no Node": {forced, func(c *cluster) {
			check(c.t, c.Kube.CoreV1().Nodes().Delete(c.t.Context(), nodeName, metav1.DeleteOptions{}))
		}, "no Node"},
		"no Secret": {off, func(c *cluster) {
			check(c.t, c.Kube.CoreV1().Secrets("kube-system").Delete(c.t.Context(), machine.PasswordSecret, metav1.DeleteOptions{}))
		}, "create secret"},
		"workload":            {off, addPod("ReplicaSet"), "shop/web"},
		"ignored workload":    {forced, addPod("ReplicaSet"), ""},
		"DaemonSet pod":       {off, addPod("DaemonSet"), ""},
		"peer with a quorum":  {off, makePeer, ""},
		"another peer is off": {forced, func(c *cluster) { makePeer(c); c.voters["b"] = false }, "1 of 3"},
		"only peer":           {forced, func(c *cluster) { c.voters = map[string]bool{nodeName: true} }, "0 of 1"},
		"two peers at once": {off, func(c *cluster) {
			makePeer(c)
			_, err := c.Machines.Submit(c.t.Context(), c.addHost("b", otherUUID, machine.Spec{}), off)
			check(c.t, err)
		}, "1 of 3"},
		"second peer known by ID":    {off, switchOffPeerWithLabel("node-restriction.kubernetes.io/tripod-peer", "id-b"), "1 of 3"},
		"second peer known by role":  {off, switchOffPeerWithLabel("node-role.kubernetes.io/control-plane", ""), "1 of 3"},
		"operator and daemon pod":    {off, addAnnotatedPod, "shop/agent"},
		"autoscaler and daemon pod":  {autoscalerOff, addAnnotatedPod, ""},
		"autoscaler":                 {autoscalerOff, suspend, ""},
		"autoscaler and peer":        {autoscalerOff, func(c *cluster) { suspend(c); makePeer(c) }, "never"},
		"autoscaler and node in use": {autoscalerOff, func(*cluster) {}, "in service"},
	} {
		t.Run(name, func(t *testing.T) {
			c, _, sim := newRedfishCluster(t)
			c.submit(tc.request)
			tc.change(c)
			c.finish(tc.failure)
			if got := sim.Resets(); (len(got) == 1) != (tc.failure == "") {
				t.Errorf("got the resets %q, want one only if the request succeeds", got)
			}
		})
	}
}

func TestPowerOff_NotSentUnlessStored(t *testing.T) {
	c, _, sim := newRedfishCluster(t)
	c.submit(off)
	c.Machines.Dynamic.(*dynamicfake.FakeDynamicClient).PrependReactor("update", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, errors.New("no quorum")
	})
	_, err := c.reconciler().Reconcile(t.Context(), nodeName)
	wantError(t, err, "no quorum")
	if got := sim.Resets(); len(got) > 0 {
		t.Errorf("got the resets %q, want none", got)
	}
}

func TestPowerOff_HostSwitchedOnBeforeTheNextPoll(t *testing.T) {
	c, h, _ := newRedfishCluster(t)
	c.submit(off)
	c.step()
	poll.Until(t, time.Minute, "the host is off", h.off.Load)
	h.off.Store(false)
	poll.UntilEqual(t, time.Minute, "the power", machine.PowerOn, func() machine.PowerState { return c.step().Power })
	c.timeShift = time.Hour
	c.finish("has not shut down")
	c.wantOffOnPurpose(false)
	h.wantActions(t, "shutdown")
}

func TestPowerOff_PowerReturnsLater(t *testing.T) {
	c, h, sim := newRedfishCluster(t)
	c.run(machine.Request{Action: machine.ActionOff, Hard: true})
	wake := machine.Request{Action: machine.ActionOn, Requester: machine.ByAutoscaler}
	if _, err := c.Machines.Submit(t.Context(), c.node(), wake); !errors.Is(err, machine.ErrOperatorRequest) {
		t.Fatalf("the autoscaler's request: got %v, want ErrOperatorRequest", err)
	}
	sim.Reboot()
	poll.Until(t, time.Minute, "the request is outdated", func() bool { return c.step().Request.Outdated })
	c.wantOffOnPurpose(false)
	c.run(wake)
	h.wantActions(t, "cut", "on")
}

func TestPowerOn_WaitsForAShutdownInProgress(t *testing.T) {
	h := &host{}
	c := newCluster(t, bmcsim.StartIPMI(t, loopback, h.simulated()).Spec())
	h.transition.Lock()
	release := sync.OnceFunc(h.transition.Unlock)
	defer release()
	c.submit(off)
	c.step()
	c.submit(on)
	if got := c.step().Request; !got.Active() {
		t.Fatalf("got the phase %s during the shutdown, want an active request", got.Phase)
	}
	release()
	c.finish("")
	h.wantActions(t, "shutdown", "on")
}

func TestUnreachableBMC_KeepsTheTaintUntilTheMachineIsDeleted(t *testing.T) {
	c, _, sim := newRedfishCluster(t)
	c.run(off)
	sim.Stop()
	c.submit(on)
	if status := c.step(); status.Power != machine.PowerUnknown || status.ProblemSince == nil {
		t.Errorf("got %+v, want Unknown with a problem", status)
	}
	c.timeShift = time.Hour
	c.finish("connection refused")
	c.wantOffOnPurpose(true)
	check(t, c.Machines.Dynamic.Resource(machine.Resource).Delete(t.Context(), nodeName, metav1.DeleteOptions{}))
	_, err := c.reconciler().Reconcile(t.Context(), nodeName)
	check(t, err)
	c.wantOffOnPurpose(false)
}

func TestFencing_NeedsOffAndTheRightHost(t *testing.T) {
	c, h, _ := newRedfishCluster(t)
	wantUnconfirmed := func(when string) {
		if confirmed, _ := c.ConfirmOff(t.Context(), nodeName); confirmed {
			t.Errorf("%s: got a confirmation, want none", when)
		}
	}
	wantUnconfirmed("while the host is on")

	h.transition.Lock()
	release := sync.OnceFunc(h.transition.Unlock)
	defer release()
	c.submit(off)
	c.step()
	wantUnconfirmed("while the host is powering off")
	release()
	c.finish("")
	h.wantActions(t, "shutdown")
	c.editNode(func(n *corev1.Node) { n.Status.NodeInfo.SystemUUID = otherUUID })
	wantUnconfirmed("from the BMC of another host")
}

func TestPowerOff_NodeReportsItsBootJustBeforeItGoesOff(t *testing.T) {
	c, _, _ := newRedfishCluster(t)
	c.run(off)
	c.editNode(func(n *corev1.Node) { n.Status.NodeInfo.BootID = "second" })
	c.setReady(corev1.ConditionTrue)
	c.step()
	c.wantOffOnPurpose(true)
}

func TestConfirmOff_DoesNotRepeatARejectedLogin(t *testing.T) {
	c, h, sim := newRedfishCluster(t)
	h.off.Store(true)
	storeSecret := func(secret *corev1.Secret) {
		_, err := c.Kube.CoreV1().Secrets(secret.Namespace).Update(t.Context(), secret, metav1.UpdateOptions{})
		check(t, err)
	}
	wrong := bmcsim.Secret()
	wrong.Data[sim.Spec().Redfish.PasswordKey] = []byte("wrong")
	storeSecret(wrong)
	c.step()
	storeSecret(bmcsim.Secret()) // A login would now succeed, so the error shows that there was none.
	_, err := c.ConfirmOff(t.Context(), nodeName)
	wantError(t, err, "rejected the login")
	c.step()
	if confirmed, err := c.ConfirmOff(t.Context(), nodeName); !confirmed {
		t.Errorf("after the next poll: got %t, %v, want a confirmation", confirmed, err)
	}
}

func TestPowerOn_RefusesOnlyTheBMCOfAnotherNode(t *testing.T) {
	c, h, _ := newRedfishCluster(t)
	c.run(off)
	c.editNode(func(n *corev1.Node) { n.Status.NodeInfo.SystemUUID = otherUUID })
	c.addHost("owner", hostUUID, machine.Spec{})
	for _, ownerIsOff := range []bool{false, true} {
		h.off.Store(ownerIsOff)
		c.submit(on)
		c.finish("belongs to node owner")
		c.wantOffOnPurpose(true)
	}
	h.wantActions(t, "shutdown")
	check(t, c.Kube.CoreV1().Nodes().Delete(t.Context(), "owner", metav1.DeleteOptions{}))
	c.run(on)
	h.wantActions(t, "shutdown", "on")
}
