//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// TestLoadBalancer_Failover checks that a LoadBalancer Service is reachable from outside at an IP of the hosts' L2
// network. Clients lose no request when the host that holds the IP restarts noded or is drained. When that host loses
// power, another host takes over the IP, without further failures, while the Node is still Ready. With
// externalTrafficPolicy Local the servers see the client's IP.
func TestLoadBalancer_Failover(t *testing.T) {
	whole(t)
	ns := namespace(t)
	manifest(t, ns, strings.Replace(site, "type: NodePort", "type: LoadBalancer", 1))
	waitReady(t, ns, "app=site", 3)
	var addr string
	eventually(t, time.Minute, "an address", func() error {
		s := service(t, ns)
		if len(s.Status.LoadBalancer.Ingress) == 0 {
			return fmt.Errorf("pending; events: %v", eventMessagesForObject(t, ns, "site"))
		}
		addr = s.Status.LoadBalancer.Ingress[0].IP
		return nil
	})
	from := route{outside(), "http://" + addr}
	eventually(t, time.Minute, "it answers outside the hosts", func() error { _, err := get(webFrom(from.from), from.url); return err })

	holder := hostWithAddress(t, addr)
	t.Logf("%s is on host %d", addr, holder)
	l := startLoad(t, []route{from, from, from})
	l.more(t, 50)
	in(t, holder, "systemctl restart noded")
	l.more(t, 200)
	l.finish(t)
	if now := hostWithAddress(t, addr); now != holder {
		t.Errorf("the restart of noded moved the address to host %d", now)
	}

	l = startLoad(t, []route{from, from, from})
	l.more(t, 50)
	t.Cleanup(func() { kubectl(t, "uncordon", cluster.Host(holder)) })
	kubectl(t, "drain", cluster.Host(holder), "--pod-selector=app=site", "--timeout=2m")
	l.more(t, 200)
	l.finish(t)
	next := hostWithAddress(t, addr)
	if next == holder {
		t.Errorf("the address stays on host %d, which is drained", holder)
	}
	kubectl(t, "uncordon", cluster.Host(holder))
	eventually(t, time.Minute, "the address is back where it was", func() error {
		if now := hostWithAddress(t, addr); now != holder {
			return fmt.Errorf("it is on host %d", now)
		}
		return nil
	})

	setTrafficPolicy := func(policy string) {
		change(t, "set the policy to "+policy, func() error {
			_, err := client(t, "").CoreV1().Services(ns).Patch(context.Background(), "site", types.MergePatchType, []byte(`{"spec":{"externalTrafficPolicy":"`+policy+`"}}`), metav1.PatchOptions{})
			return err
		})
	}
	setTrafficPolicy("Local")
	self := strings.TrimSuffix(cluster.Addr(0), "0") // NET.1 is the switch's
	eventually(t, time.Minute, "the servers see the client's address", func() error {
		answer, err := get(webFrom(from.from), from.url)
		if err != nil {
			return err
		}
		if host, _, _ := net.SplitHostPort(value(answer, "remote")); host != self {
			return fmt.Errorf("they see %s, not %s", host, self)
		}
		return nil
	})
	setTrafficPolicy("Cluster")

	d, stop := startConnectionProber(t, []route{from})
	cut := time.Now()
	if err := cluster.Kill(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { whole(t) })
	t.Cleanup(func() {
		if err := cluster.Start(context.Background(), holder); err != nil {
			t.Error(err)
		}
	})
	afterCut := d.startedCount()
	next = hostWithAddress(t, addr)
	var recovered int
	eventuallyFast(t, 3*time.Minute, "the address answers at its new host", func() (err error) {
		recovered, err = d.findConsecutiveSuccesses(afterCut, 50)
		return err
	})
	wantStillReady(t, holder, "the address answered at its new host")
	stop()
	if i := slices.Index(d.outcomes[recovered:], outcomeFailed); i >= 0 {
		t.Errorf("a connection failed after %d consecutive ones were answered, want none to fail; failures: %v", i, d.failed)
	}
	last := cut
	for _, f := range d.failed {
		if f.began.After(last) {
			last = f.began
		}
	}
	t.Logf("host %d lost power, and host %d has the address: of %d new connections %d failed, the last of them began %v after the power cut",
		holder, next, d.finishedCount, len(d.failed), last.Sub(cut).Round(time.Millisecond))
}

// hostWithAddress is the host that has an address.
func hostWithAddress(t *testing.T, addr string) int {
	t.Helper()
	found := 0
	eventually(t, time.Minute, "one host has "+addr, func() error {
		var on []int
		for i := 1; i <= hosts; i++ {
			if out, err := tryIn(i, "ip -o -4 address show to "+addr+"/32"); err == nil && strings.Contains(out, addr) {
				on = append(on, i)
			}
		}
		if len(on) != 1 {
			return fmt.Errorf("it is on hosts %v", on)
		}
		found = on[0]
		return nil
	})
	return found
}

// eventMessagesForObject returns the reason and message of an object's Events, oldest first.
func eventMessagesForObject(t *testing.T, ns, name string) (out []string) {
	t.Helper()
	l, err := client(t, "").CoreV1().Events(ns).List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + name})
	if err != nil {
		return []string{err.Error()}
	}
	slices.SortFunc(l.Items, func(a, b corev1.Event) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	for _, e := range l.Items {
		out = append(out, e.Reason+": "+e.Message)
	}
	return out
}
