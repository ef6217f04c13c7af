//go:build system

package scale

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// smokeTest grows one tiny cluster with both ways of filling, and runs every part.
func smokeTest(t *testing.T) {
	policy := filepath.Join(t.TempDir(), "audit-policy.yaml")
	if err := os.WriteFile(policy, []byte(hollow.AuditPolicy(testpods.NodeName(0))), 0o600); err != nil {
		t.Fatal(err)
	}
	o := options{sizes: []int{3}, podsPerNode: 3, window: 200 * time.Millisecond, stallTimeout: 3 * time.Minute, timeLimit: 20 * time.Minute}
	c := newCluster(t, report.Tripod, plane.OursWithDefaults(t, 3, map[string]any{"auditPolicy": policy}), hollow.Noded, o, &resultFile{path: filepath.Join(t.TempDir(), "scale.json")})
	c.measureEmpty()
	checkHollowRequests(t, c)
	probe, err := net.DialTimeout("tcp", net.JoinHostPort(testpods.NodeIP(9999), "10250"), time.Minute)
	if err != nil {
		t.Fatalf("probe of a node's host: %v", err)
	}
	defer probe.Close()
	c.growAndMeasure()
	c.sizes, c.bulkLoad, c.quiet, c.parts = []int{6}, true, true, partNames()
	c.growAndMeasure()

	for _, m := range []report.Metric{report.EmptyMemory, report.LiveHeap, report.Memory, report.Disk, report.Services, report.Bind, report.PodStartup, report.MutatingCall, report.ReadCall,
		report.ClusterList, report.Scheduling, report.EndpointDelay, report.Failover, report.Restart} {
		for _, run := range []*report.Run{c.run, c.run.Quiet} {
			if got := run.Values[m.Key]; got <= 0 {
				t.Errorf("%s: %s: got %v, want a positive value", run, m.Title, got)
			}
		}
	}
	for _, run := range append(c.file.results, c.run.Quiet) {
		if len(run.Stalls) > 0 {
			t.Errorf("%s: got the stalls %v, want none", run, run.Stalls)
		}
	}
	checkLeases(t, c)
	if got := c.nodes.Relists.Load(); got > 0 {
		t.Errorf("got %d watches that had to relist, want 0", got)
	}
}

// checkLeases checks that the API server accepts the renewals of registered and of loaded nodes, and that they leave no
// managed fields.
func checkLeases(t *testing.T, c *cluster) {
	since := time.Now()
	for kind, nodes := range map[string][]int{"registered": {0, 1, 2}, "loaded": {3, 4, 5}} {
		plane.Await(t, "the renewal of a "+kind+" node", func(ctx context.Context) error {
			for _, node := range nodes {
				lease, err := c.admin().CoordinationV1().Leases("kube-node-lease").Get(ctx, testpods.NodeName(node), metav1.GetOptions{})
				if err != nil || len(lease.ManagedFields) == 0 && lease.Spec.RenewTime.After(since) {
					return err
				}
			}
			return errors.New("no Lease is renewed and without managed fields")
		})
	}
}

// checkHollowRequests applies to a hollow node the comparison that test/suites/e2e applies to a real noded.
func checkHollowRequests(t *testing.T, c *cluster) {
	o := hollow.Observation{Node: testpods.NodeName(0), Namespace: probeNamespace, Since: time.Now()}
	err := c.withStallTimeout(func(ctx context.Context) error {
		return sequence(ctx,
			func(ctx context.Context) error { return c.nodes.Register(ctx, 1) },
			func(ctx context.Context) error { return c.nodes.Start(ctx, 0) },
			func(ctx context.Context) error {
				_, err := c.admin().CoreV1().Pods(probeNamespace).Create(ctx, c.probes.newPod(), metav1.CreateOptions{})
				return err
			},
			func(ctx context.Context) error { return c.awaitCount(ctx, "ready pods", c.nodes.ReadyPods.Load, 1) },
			c.deleteProbePods)
	})
	if err != nil {
		t.Fatalf("%v (last error of the node: %v)", err, c.nodes.LastError())
	}
	plane.Await(t, "the hollow node's requests in the audit log", func(context.Context) error {
		log, err := os.ReadFile(c.plane.AuditLog(0))
		if err != nil {
			return err
		}
		o.AuditLog, o.Duration = string(log), time.Since(o.Since)
		return hollow.Noded.Compare(o)
	})
}

func TestWithStallTimeout_EndsAWaitWithoutProgress(t *testing.T) {
	c := &cluster{ctx: t.Context(), options: options{stallTimeout: time.Millisecond}, nodes: hollow.New(t.Context(), hollow.Config{})}
	err := c.withStallTimeout(func(ctx context.Context) error { return c.awaitCount(ctx, "pods", func() int64 { return 1 }, 2) })
	if want := "no progress for 1ms: got 1 pods, want 2"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}
