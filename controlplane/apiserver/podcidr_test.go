package apiserver_test

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAddPodCIDR_AddsSecondIPFamily(t *testing.T) {
	c, ctx := start(t), testContext(t)
	nodes := c.admin(t).CoreV1().Nodes()
	n, err := nodes.Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "gains"}, Spec: corev1.NodeSpec{PodCIDR: "10.244.9.0/24"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nodes.Delete(context.Background(), "gains", metav1.DeleteOptions{}) })
	cidr := netip.MustParsePrefix("fd00:9::/64")
	n.Spec.PodCIDRs = append(n.Spec.PodCIDRs, cidr.String())
	if _, err := nodes.Update(ctx, n, metav1.UpdateOptions{}); !apierrors.IsInvalid(err) {
		t.Errorf("a client adds a CIDR: got %v, want Invalid", err)
	}
	if err := c.server.AddPodCIDR(ctx, n.Name, "another", cidr); !apierrors.IsConflict(err) {
		t.Errorf("another UID: got %v, want a conflict", err)
	}
	if err := c.server.AddPodCIDR(ctx, n.Name, n.UID, netip.MustParsePrefix("10.244.8.0/24")); err == nil || !strings.Contains(err.Error(), "one CIDR for each IP family") {
		t.Errorf("a second IPv4 block: got %v, want an error that allows one CIDR for each IP family", err)
	}
	if err := c.server.AddPodCIDR(ctx, "nobody", n.UID, cidr); !apierrors.IsNotFound(err) {
		t.Errorf("unknown node: got %v, want NotFound", err)
	}
	for range 2 { // the call must be idempotent
		if err := c.server.AddPodCIDR(ctx, n.Name, n.UID, cidr); err != nil {
			t.Fatal(err)
		}
	}
	got, err := nodes.Get(ctx, n.Name, metav1.GetOptions{})
	if err != nil || !slices.Equal(got.Spec.PodCIDRs, n.Spec.PodCIDRs) {
		t.Fatalf("got %v, %v; want pod CIDRs %v", got.Spec, err, n.Spec.PodCIDRs)
	}
	got.Spec.Unschedulable = true
	if _, err := nodes.Update(ctx, got, metav1.UpdateOptions{}); err != nil {
		t.Errorf("cordon the node afterwards: %v", err)
	}
}
