package node

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

// After `kubectl delete node` while noded runs, the operator's settings are restored and the previous pod CIDR is
// requested.
func TestDeleted_RestoresNode(t *testing.T) { synctest.Test(t, testDeletedRestoresNode) }

func testDeletedRestoresNode(t *testing.T) {
	before := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "1", Labels: map[string]string{"disk": "ssd", "node-role.kubernetes.io/db": "", "topology.kubernetes.io/zone": "a"}},
		Spec: v1.NodeSpec{PodCIDR: "10.244.3.0/24", Unschedulable: true, Taints: []v1.Taint{{Key: "operator", Effect: v1.TaintEffectNoSchedule},
			{Key: v1.TaintNodeUnschedulable, Effect: v1.TaintEffectNoSchedule}}}}
	c, rt := fake.NewClientset(before), &runtimeFake{}
	m := manager(t, c, rt, nil)
	run(t, m)
	eventually(t, m, c, "ready", func(n *v1.Node) bool { s, _ := ready(n); return s == v1.ConditionTrue })
	if err := c.CoreV1().Nodes().Delete(context.Background(), "n1", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	m.Deleted()
	n := eventually(t, m, c, "back", func(*v1.Node) bool { return true })
	if !n.Spec.Unschedulable || len(n.Spec.Taints) != 1 || n.Spec.Taints[0].Key != "operator" {
		t.Errorf("cordon and taints: %+v", n.Spec)
	}
	if n.Labels["disk"] != "ssd" || n.Labels["topology.kubernetes.io/zone"] != "a" || n.Labels["zone"] != "z1" {
		t.Errorf("labels: %v", n.Labels)
	}
	if _, ok := n.Labels["node-role.kubernetes.io/db"]; ok {
		t.Error("got a restricted label, for which the API would reject the Node")
	}
	if n.Annotations[previousPodCIDRAnnotation] != "10.244.3.0/24" || n.Spec.PodCIDR != "" {
		t.Errorf("annotations %v, block %q", n.Annotations, n.Spec.PodCIDR)
	}
}

// The API may be briefly unavailable, for example after restoring a snapshot that lacks the Node.
func TestDeleted_RetriesAfterError(t *testing.T) {
	synctest.Test(t, testDeletedRetriesAfterError)
}

func testDeletedRetriesAfterError(t *testing.T) {
	c := fake.NewClientset()
	m := manager(t, c, &runtimeFake{}, nil)
	run(t, m)
	eventually(t, m, c, "ready", func(n *v1.Node) bool { s, _ := ready(n); return s == v1.ConditionTrue })
	var tries atomic.Int32
	c.PrependReactor("patch", "nodes", func(clienttesting.Action) (bool, runtime.Object, error) {
		return tries.Add(1) == 1, nil, apierrors.NewServiceUnavailable("no leader")
	})
	if err := c.CoreV1().Nodes().Delete(context.Background(), "n1", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	m.Deleted()
	eventually(t, m, c, "back", func(*v1.Node) bool { return true })
	if tries.Load() < 2 {
		t.Error("got no retry, want one after the injected failure")
	}
}

// After a restart, the watch delivers the Node before registration. An API error must not then be reported as a
// deletion.
func TestRegister_ExistingNodeIsNotRecreated(t *testing.T) {
	synctest.Test(t, testExistingNodeIsNotRecreated)
}

func testExistingNodeIsNotRecreated(t *testing.T) {
	existing := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "1"}}
	c := fake.NewClientset(existing)
	refusal := apierrors.NewForbidden(v1.Resource("nodes"), "n1", errors.New("not allowed to set the following labels: x"))
	var refusing atomic.Bool
	refusing.Store(true)
	refuse := func(clienttesting.Action) (bool, runtime.Object, error) { return refusing.Load(), nil, refusal }
	c.PrependReactor("create", "nodes", refuse)
	c.PrependReactor("patch", "nodes", refuse)
	m := manager(t, c, &runtimeFake{}, nil)
	var logs bytes.Buffer
	m.cfg.Log = slog.New(slog.NewTextHandler(&logs, nil))
	m.Told(existing)
	if err := m.register(t.Context()); err == nil || m.Absent() == nil || !strings.Contains(m.Absent().Error(), "following labels: x") {
		t.Errorf("%v; %v", err, m.Absent())
	}
	if strings.Contains(logs.String(), "deleted") {
		t.Errorf("the log wrongly reports a deletion: %s", logs.String())
	}
	refusing.Store(false)
	if err := m.register(t.Context()); err != nil || m.Absent() != nil {
		t.Errorf("%v; %v", err, m.Absent())
	}
}
