//go:build cluster

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const sleeper = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: sleeper}
spec:
  replicas: 2
  selector: {matchLabels: {app: sleeper}}
  template:
    metadata: {labels: {app: sleeper}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: c
        image: tripod.local/client:1
        command: [sleep, infinity]
`

// avoidNode is the end of a Deployment whose pods do not run on a node.
const avoidNode = `      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: NotIn, values: [%s]}]}]
`

// leaseExpiry returns when the node Lease of host i expires unless it is renewed. Only a leader can change a Node's
// condition, so it is the Lease that shows whether a failover came before the node's timeout.
func leaseExpiry(t *testing.T, i int) time.Time {
	t.Helper()
	var lease *coordinationv1.Lease
	eventuallyFast(t, time.Minute, "get the node's Lease", func() (err error) {
		lease, err = client(t, "").CoordinationV1().Leases(corev1.NamespaceNodeLease).Get(t.Context(), cluster.Host(i), metav1.GetOptions{})
		return err
	})
	return lease.Spec.RenewTime.Add(time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second)
}

func addrs() []string {
	var a []string
	for i := 1; i <= hosts; i++ {
		a = append(a, cluster.Addr(i))
	}
	return a
}

// TestLeaderLoss: the leader's process is killed, and then a leader's host loses
// power. Writes resume through the other peers and through the virtual address,
// where nobody is refused meanwhile, and they resume before that host's node Lease
// expires. Nothing acknowledged is lost, and scheduler and controllers go on.
func TestLeaderLoss(t *testing.T) {
	for _, c := range []struct {
		name string
		hit  func(t *testing.T, i int)
		mend func(t *testing.T, i int)
	}{
		{"kill -9 of controld", func(t *testing.T, i int) {
			in(t, i, "systemctl kill -s KILL --kill-whom=main controld")
		}, func(*testing.T, int) {}}, // systemd starts it again
		{"power cut of its host", func(t *testing.T, i int) {
			if err := cluster.Kill(context.Background(), i); err != nil {
				t.Fatal(err)
			}
		}, func(t *testing.T, i int) {
			if err := cluster.Start(context.Background(), i); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			whole(t)
			ns := namespace(t)
			apply(t, ns, sleeper)
			waitReady(t, ns, "app=sleeper", 2)
			l := leader(t)
			peers := startWriter(t, ns, "peers", addrs()...)
			vip := startWriter(t, ns, "vip", "")
			peers.reset()
			vip.reset()
			refused := knock(t, cluster.Addr(0)+":6443")
			expiry := leaseExpiry(t, l)
			c.hit(t, l)
			peers.advance(t, 20)
			vip.advance(t, 20)
			if now := time.Now(); now.After(expiry) {
				t.Errorf("writes resumed at %v, want them to resume before the node's Lease expires at %v", now, expiry)
			}
			if n := refused(); n > 0 {
				t.Errorf("%d new connections to the virtual address were refused", n)
			}
			// Controllers and the scheduler go on. The old leader's Node is still Ready, so the new pods must avoid it themselves.
			kubectl(t, "-n", ns, "scale", "deployment/sleeper", "--replicas=4")
			apply(t, ns, strings.ReplaceAll(sleeper, "sleeper", "later")+fmt.Sprintf(avoidNode, cluster.Host(l)))
			waitReady(t, ns, "app=later", 2)
			c.mend(t, l)
			whole(t)
			gap, n := peers.finish(t)
			gapVIP, nVIP := vip.finish(t)
			t.Logf("leader was host %d; longest time without an acknowledged write: %v through the peers (%d writes), %v through the virtual address (%d writes); none lost",
				l, gap.Round(time.Millisecond), n, gapVIP.Round(time.Millisecond), nVIP)
			waitReady(t, ns, "app=sleeper", 4)
		})
	}
}

// knock opens one connection to addr after the other. What it returns ends that and
// tells how many were refused.
func knock(t *testing.T, addr string) (refused func() int) {
	t.Helper()
	dial := restConfig(t, "").Dial
	ctx, stop := context.WithCancel(context.Background())
	count := make(chan int, 1)
	go func() {
		n := 0
		for ctx.Err() == nil {
			c, err := dial(ctx, "tcp", addr)
			if err == nil {
				c.Close()
			}
			if errors.Is(err, syscall.ECONNREFUSED) {
				n++
			}
		}
		count <- n
	}()
	t.Cleanup(stop)
	return func() int { stop(); return <-count }
}

// TestAllAtOnce: every peer is restarted at the same time, and then every host
// loses power at the same time. Nothing is lost and all comes back by itself.
func TestAllAtOnce(t *testing.T) {
	each := func(t *testing.T, what string, f func(i int) error) {
		t.Helper()
		errs := make(chan error, hosts)
		for i := 1; i <= hosts; i++ {
			go func() { errs <- f(i) }()
		}
		for range hosts {
			if err := <-errs; err != nil {
				t.Fatalf("%s: %v", what, err)
			}
		}
	}
	for _, c := range []struct {
		name string
		hit  func(t *testing.T)
	}{
		{"restart of all peers", func(t *testing.T) {
			each(t, "restart", func(i int) error { _, err := tryIn(i, "systemctl restart controld"); return err })
		}},
		{"power cut of all hosts", func(t *testing.T) {
			each(t, "kill", func(i int) error { return cluster.Kill(context.Background(), i) })
			each(t, "start", func(i int) error { return cluster.Start(context.Background(), i) })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			whole(t)
			ns := namespace(t)
			apply(t, ns, sleeper)
			waitReady(t, ns, "app=sleeper", 2)
			w := startWriter(t, ns, "w", addrs()...)
			w.advance(t, 50)
			w.reset()
			c.hit(t)
			w.advance(t, 20)
			whole(t)
			gap, n := w.finish(t)
			t.Logf("longest time without an acknowledged write: %v; %d writes, none lost", gap.Round(time.Millisecond), n)
			waitReady(t, ns, "app=sleeper", 2)
			waitReady(t, "default", "app=hello", 3)
			if out := in(t, 1, "wget -nv -T 10 -t 6 --retry-connrefused -O - http://"+cluster.Addr(2)+":30080"); !strings.Contains(out, "Tripod serves this page") {
				t.Errorf("the application answers %q", out)
			}
		})
	}
}
