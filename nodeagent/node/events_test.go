package node

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

func TestUpdate_RecordsARebootAndARecoveryOnce(t *testing.T) {
	lost := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}, Status: v1.NodeStatus{NodeInfo: v1.NodeSystemInfo{BootID: "earlier"},
		Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionUnknown}}}}
	c, refuse := fake.NewClientset(lost), true
	c.PrependReactor("patch", "nodes", func(a ktesting.Action) (bool, runtime.Object, error) {
		return refuse && a.GetSubresource() == "status", nil, errors.New("unreachable")
	})
	m := manager(t, c, &runtimeFake{}, func() error { return nil })
	var reasons []string
	m.cfg.Event = func(_, reason, _ string) { reasons = append(reasons, reason) }
	if err := errors.Join(m.register(t.Context()), m.register(t.Context())); err != nil {
		t.Fatal(err)
	}
	if err := m.update(t.Context()); err == nil || !slices.Equal(reasons, []string{"Rebooted"}) {
		t.Fatalf("refused update: got error %v and Events %q, want an error and only Rebooted", err, reasons)
	}
	refuse, reasons = false, nil
	if err := m.update(t.Context()); err != nil || slices.Contains(reasons, "Rebooted") || !slices.Contains(reasons, "NodeReady") {
		t.Fatalf("accepted update: got error %v and Events %q, want NodeReady without Rebooted", err, reasons)
	}
	reasons, m.untold = nil, true
	if err := m.update(t.Context()); err != nil || slices.Contains(reasons, "Rebooted") || slices.Contains(reasons, "NodeReady") {
		t.Errorf("repeated update: got error %v and Events %q, want neither Event again", err, reasons)
	}
}

func TestConditionEvents_OncePerStoredChange(t *testing.T) {
	c, loseResponse := fake.NewClientset(), false
	version := 0
	c.PrependReactor("*", "nodes", func(a ktesting.Action) (bool, runtime.Object, error) {
		_, stored, err := ktesting.ObjectReaction(c.Tracker())(a)
		if err != nil {
			return true, nil, err
		}
		version++
		stored.(*v1.Node).ResourceVersion = strconv.Itoa(version)
		if loseResponse && a.GetVerb() == "patch" {
			return true, nil, errors.New("connection reset")
		}
		return true, stored, nil
	})
	m := manager(t, c, &runtimeFake{}, func() error { return nil })
	var reasons []string
	m.cfg.Event = func(_, reason, _ string) { reasons = append(reasons, reason) }
	stored := func() *v1.Node {
		t.Helper()
		n, err := c.CoreV1().Nodes().Get(t.Context(), "n1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	update := func() {
		t.Helper()
		if err := m.update(t.Context()); (err != nil) != loseResponse {
			t.Fatalf("got the error %v, want one: %t", err, loseResponse)
		}
	}
	expect := func(when string, want ...string) {
		t.Helper()
		got := slices.DeleteFunc(reasons, func(reason string) bool { return !strings.HasSuffix(reason, "Ready") })
		if reasons = nil; !slices.Equal(got, want) {
			t.Errorf("%s: got the Events %q, want %q", when, got, want)
		}
	}

	if err := m.register(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect("at the first registration", "NodeReady")

	m.SetNotReady(errors.New("shutting down"))
	loseResponse = true
	update()
	loseResponse = false
	notReady := stored()
	m.Told(notReady)
	update()
	expect("after a lost response", "NodeNotReady")

	m.SetNotReady(nil)
	update()
	m.Told(notReady)
	update()
	expect("with a watch that lags", "NodeReady")
}
