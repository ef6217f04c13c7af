//go:build cluster

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestPodNetwork_ExpandUnderLoad expands the pod network without losing a request. A new node then gets a pod CIDR from the
// added addresses, and the other nodes route it without masquerading.
func TestPodNetwork_ExpandUnderLoad(t *testing.T) {
	enter(t, stageExpandedPodNetwork)
	before, after := netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("10.240.0.0/13")
	_, rs, pods := startSite(t)
	expand := "controld networks expand " + after.String()
	in(t, 1, "ip addr add 10.246.0.1/32 dev lo")
	out, err := tryIn(1, expand+" 2>&1")
	in(t, 1, "ip addr del 10.246.0.1/32 dev lo")
	if err == nil || !strings.Contains(out+err.Error(), "overlaps 10.246.0.1") {
		t.Fatalf("got %q, %v; want a refusal because of the host's address", out, err)
	}

	requests := startLoad(t, rs)
	t.Log(in(t, 2, expand))
	in(t, 3, expand) // A second run changes nothing.
	awaitOnAllHosts := func(command, want string) {
		t.Helper()
		eventually(t, 2*time.Minute, command+" shows "+want, func() error {
			for i := 1; i <= hosts; i++ {
				if out, err := tryIn(i, command); err != nil || !strings.Contains(out, want) {
					return fmt.Errorf("host %d: %s: %w", i, out, err)
				}
			}
			return nil
		})
	}
	awaitOnAllHosts("noded status", after.String())
	awaitOnAllHosts("nft list chain ip tripod_net postrouting", after.String())
	whole(t)
	settle(t, rs, pods)
	requests.more(t, 50)
	requests.finish(t)

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "added"},
		Spec:   corev1.NodeSpec{Taints: []corev1.Taint{{Key: "example.com/no-host", Effect: corev1.TaintEffectNoSchedule}}},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: cluster.Addr(9)}}}}
	nodes := client(t, "").CoreV1().Nodes()
	if _, err := nodes.Create(t.Context(), node, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer kubectl(t, "delete", "node", node.Name)
	var podCIDR netip.Prefix
	eventually(t, time.Minute, "the new node has a pod CIDR", func() error {
		n, err := nodes.Get(t.Context(), node.Name, metav1.GetOptions{})
		if err == nil {
			podCIDR, err = netip.ParsePrefix(n.Spec.PodCIDR)
		}
		return err
	})
	if before.Overlaps(podCIDR) || !after.Overlaps(podCIDR) { // A new leader assigns the lowest free block.
		t.Fatalf("got the pod CIDR %s, want one in %s and outside %s", podCIDR, after, before)
	}
	awaitOnAllHosts("ip route show proto 84", podCIDR.String())
}
