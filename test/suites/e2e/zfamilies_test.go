//go:build cluster

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// TestDualStack_AddIPv6UnderLoad makes a running cluster dual-stack with one command, without losing a request or a
// write. One host has an IPv6 address beforehand, one gets it afterwards, and one never does.
func TestDualStack_AddIPv6UnderLoad(t *testing.T) {
	enter(t, stageLast) // A cluster that has gained an IP family keeps it.
	ns, rs, before := startSite(t)
	address := func(i int) { in(t, i, "ip addr replace "+cluster.Addr6(i)+"/64 dev eth0 nodad") }
	address(1)
	segment := netip.MustParsePrefix(cluster.Addr6(1) + "/56").Masked()
	if _, err := tryIn(1, "controld networks add ipv6 --cluster-cidr "+segment.String()); err == nil {
		t.Fatal("a pod CIDR that overlaps the host network was accepted")
	}

	requests := startLoad(t, rs)
	writes := startWriter(t, ns, "gain", cluster.Addr(1), cluster.Addr(2), cluster.Addr(3))
	writes.advance(t, 5)
	began := time.Now()
	t.Log(in(t, 2, "controld networks add ipv6"))
	took := time.Since(began)
	address(2)
	eventually(t, 2*time.Minute, "every noded runs with IPv6", func() error {
		for i, want := range map[int]string{1: cluster.Addr6(1), 2: cluster.Addr6(2), 3: "fd00:10:96::/112"} {
			if out, err := tryIn(i, "noded status"); err != nil || !strings.Contains(out, want) {
				return fmt.Errorf("host %d lacks %s: %s: %w", i, want, out, err)
			}
		}
		return nil
	})
	whole(t)
	writes.advance(t, 5)
	gap, acked := writes.finish(t)
	t.Logf("the command took %v; %d writes, the longest gap %v", took.Round(time.Second), acked, gap.Round(time.Millisecond))
	settle(t, rs, before)
	for _, p := range only(t, ns, "app=site", 3) {
		if n := p.Status.ContainerStatuses[0].RestartCount; n != 0 {
			t.Errorf("%s was restarted %d times", p.Name, n)
		}
	}
	kubectl(t, "-n", ns, "patch", "service", "site", "-p", `{"spec":{"ipFamilyPolicy":"RequireDualStack"}}`)
	requests.more(t, 50)
	requests.finish(t)

	scale(t, ns, "site", 0)
	only(t, ns, "app=site", 0)
	scale(t, ns, "site", 3)
	pods := only(t, ns, "app=site", 3)
	s := service(t, ns)
	rs = append(rs, route{outside(), urlOf(cluster.Addr6(1), s.Spec.Ports[0].NodePort)}, route{outside(), urlOf(cluster.Addr6(2), s.Spec.Ports[0].NodePort)})
	for i := 1; i <= hosts; i++ {
		rs = append(rs, route{cluster.Host(i), urlOf(s.Spec.ClusterIPs[1], 80)})
		for _, p := range pods {
			if len(p.Status.PodIPs) != 2 {
				t.Fatalf("%s has the addresses %v", p.Name, p.Status.PodIPs)
			}
			settle(t, []route{{cluster.Host(i), urlOf(p.Status.PodIPs[1].IP, 8080)}}, []corev1.Pod{p})
		}
	}
	settle(t, rs, pods)

	kubectl(t, "-n", ns, "run", "client", "--image=tripod.local/client:1", "--", "sleep", "3600")
	from := waitReady(t, ns, "run=client", 1)[0].Status.PodIPs[1].IP
	eventually(t, time.Minute, "a pod finds the Service's IPv6 by its name, and is seen with its own address", func() error {
		out, err := tryKubectl("-n", ns, "exec", "client", "--", "curl", "-6", "-sS", "-m", "5", "http://site")
		if err == nil && !strings.HasPrefix(value(out, "remote"), "["+from+"]") {
			return fmt.Errorf("%s is seen as %s", from, value(out, "remote"))
		}
		return err
	})
}
