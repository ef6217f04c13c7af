package node

import (
	"errors"
	"fmt"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
)

func TestStatus_KeepsPatchedResources(t *testing.T) {
	q := resource.MustParse
	m := manager(t, fake.NewClientset(), &runtimeFake{}, func() error { return nil })
	m.cfg.Offer = func(v1.ResourceList) (capacity, allocatable v1.ResourceList) {
		return v1.ResourceList{"a/plugin": q("4")}, v1.ResourceList{"a/plugin": q("3")}
	}
	n := &v1.Node{Status: v1.NodeStatus{
		Capacity:    v1.ResourceList{"a/plugin": q("9"), "a/patched": q("2"), "a/once-a-plugins": q("5")},
		Allocatable: v1.ResourceList{"a/plugin": q("9"), "a/once-a-plugins": q("0")}}}
	m.status(t.Context(), n)
	for name, want := range map[v1.ResourceName]string{"a/plugin": "3 of 4", "a/patched": "2 of 2", "a/once-a-plugins": "5 of 5"} {
		a, c := n.Status.Allocatable[name], n.Status.Capacity[name]
		if got := fmt.Sprint(a.Value(), " of ", c.Value()); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestRegister_RestoresDeviceResources(t *testing.T) {
	client := fake.NewClientset()
	var advertised v1.ResourceList
	var restored []v1.ResourceName
	start := func() *v1.Node {
		t.Helper()
		m := manager(t, client, &runtimeFake{}, func() error { return nil })
		m.cfg.Offer = func(v1.ResourceList) (capacity, allocatable v1.ResourceList) { return advertised, advertised }
		m.cfg.Offered, restored = func(names []v1.ResourceName) { restored = names }, nil
		if err := errors.Join(m.register(t.Context()), m.update(t.Context())); err != nil {
			t.Fatal(err)
		}
		return m.Node()
	}
	start()
	advertised = v1.ResourceList{"b/nic": resource.MustParse("1"), "a/gpu": resource.MustParse("8")}
	start()
	advertised = nil
	if n := start(); fmt.Sprint(restored) != "[a/gpu b/nic]" || len(n.Annotations) != 2 {
		t.Errorf("got restored resources %v and annotations %v, want [a/gpu b/nic] and 2 annotations", restored, n.Annotations)
	}
	if start(); restored != nil {
		t.Errorf("got restored resources %v, want none", restored)
	}
}
