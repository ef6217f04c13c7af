//go:build cluster

package site

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const podsPerNode = 30

// simulateNode simulates a node until ctx is done. It returns once the node's pods are created.
func (s site) simulateNode(ctx context.Context, n int) error {
	conf, err := s.Cluster().RESTConfig(s.Host(n%3 + 1).Addr())
	if err != nil {
		return err
	}
	conf.ContentType = "application/vnd.kubernetes.protobuf"
	k, err := kubernetes.NewForConfig(conf)
	if err != nil {
		return err
	}
	name := fmt.Sprint("played-", n)
	_, err = k.CoreV1().Nodes().Create(ctx, &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name},
		Status: v1.NodeStatus{Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue, LastHeartbeatTime: metav1.Now()}}}}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	leases := k.CoordinationV1().Leases(v1.NamespaceNodeLease)
	lease, err := leases.Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NowMicro())}}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	go func() {
		for ctx.Err() == nil {
			time.Sleep(20 * time.Second)
			lease.Spec.RenewTime = new(metav1.NowMicro())
			if renewed, err := leases.Update(ctx, lease, metav1.UpdateOptions{}); err == nil {
				lease = renewed
			}
		}
	}()
	for path, selector := range map[string]string{"/api/v1/pods": "spec.nodeName=" + name, "/api/v1/nodes": "", "/api/v1/services": "", "/apis/discovery.k8s.io/v1/endpointslices": ""} {
		events, err := k.CoreV1().RESTClient().Get().AbsPath(path).Param("watch", "true").Param("resourceVersion", "0").Param("fieldSelector", selector).Stream(ctx)
		if err != nil {
			return err
		}
		go func() { _, _ = io.Copy(io.Discard, events) }() // until ctx ends
	}
	for i := 0; i < podsPerNode && err == nil; i++ {
		_, err = k.CoreV1().Pods("default").Create(ctx, &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(name, "-", i)},
			Spec: v1.PodSpec{NodeName: name, Containers: []v1.Container{{Name: "c", Image: "tripod.local/web:1"}}}}, metav1.CreateOptions{})
	}
	return err
}

func measureIdlePeers(s site) {
	s.Host(1).Run(s, "kubectl delete daemonset supply registry")
	for host := 1; host <= 3; host++ {
		s.Host(host).Run(s, "tc qdisc del dev eth0 root")
		_, err := s.Fleet.Run(s.Context(), "tc", "qdisc", "del", "dev", "v"+s.Host(host).Name(), "root")
		testbed.Must(s, err)
	}
	// Memory in MiB, and processor time in hundredths of a second.
	read := func(host int) (memory, spent float64) {
		f := strings.Fields(s.Host(host).Run(s, `cd /proc/$(systemctl show --value -p MainPID controld); awk '/^Pss:/ {print $2 / 1024}' smaps_rollup; awk '{print $14 + $15}' stat`))
		memory, _ = strconv.ParseFloat(f[0], 64)
		spent, _ = strconv.ParseFloat(f[1], 64)
		return memory, spent
	}
	all := nodeCount
	for _, want := range []int{nodeCount, 100, 250} { // the default pod CIDR has room for 256 nodes
		var g errgroup.Group
		for g.SetLimit(4); all < want; all++ {
			n := all
			g.Go(func() error { return s.simulateNode(s.Context(), n) })
		}
		testbed.Must(s, g.Wait())
		leader, err := s.Cluster().Leader()
		testbed.Must(s, err)
		const rest = 30 * time.Second
		time.Sleep(rest / 2) // let the peers become idle before the measurement
		_, leaderBefore := read(leader)
		_, followerBefore := read(leader%3 + 1)
		time.Sleep(rest)
		leaderMemory, leaderSpent := read(leader)
		followerMemory, followerSpent := read(leader%3 + 1)
		s.Logf("figure: %d nodes, %d pods: leader %.0f MiB, %.1f %% of a processor; follower %.0f MiB, %.1f %%", all, (all-nodeCount)*podsPerNode,
			leaderMemory, (leaderSpent-leaderBefore)/rest.Seconds(), followerMemory, (followerSpent-followerBefore)/rest.Seconds())
	}
}
