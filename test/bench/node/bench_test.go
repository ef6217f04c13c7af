//go:build cluster

package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// scale holds the sizes and durations of a run.
type scale struct {
	podsPerNode int // per node, for the concurrent start, the idle measurement and the sequential volume starts

	sequentialPods, podsWithProbe int // pods one by one, without and with a readiness probe

	deleteBatchSize      int // pods with volumes that are deleted together; waiting for each would take longer than the measurement
	concurrentVolumePods int // pods with volumes that start concurrently

	settleTime                            time.Duration // from the last pod's start until the node counts as idle
	idleTimeWithoutPods, idleTimeWithPods time.Duration // idle measurement time without and with pods

	logLines       int           // of the large log, which must stay below the rotation size of 10 MiB
	streamMiB      int           // of a copied file, and of a download through port-forward
	streamRounds   int           // in which each node has a turn
	streamTurnTime time.Duration // 0 means one operation
}

var (
	// idleTimeWithPods covers one node status update, which both agents send every five minutes. The settle time excludes the
	// kubelet's extra status write 60 to 90 s after each pod's start.
	defaultFullScale = scale{
		podsPerNode: 100, sequentialPods: 50, podsWithProbe: 10, deleteBatchSize: 10, concurrentVolumePods: 20, settleTime: 100 * time.Second, idleTimeWithoutPods: 2 * time.Minute, idleTimeWithPods: 5 * time.Minute,
		logLines: 50_000, streamMiB: 32, streamRounds: 4, streamTurnTime: 750 * time.Millisecond,
	}
	smokeScale = scale{
		podsPerNode: 2, sequentialPods: 1, podsWithProbe: 1, deleteBatchSize: 2, concurrentVolumePods: 3, idleTimeWithoutPods: time.Second / 2, idleTimeWithPods: time.Second / 2,
		logLines: 1000, streamMiB: 1, streamRounds: 1,
	}
)

// fullScale returns defaultFullScale with overrides from the environment.
func fullScale(t *testing.T) scale {
	s := defaultFullScale
	s.podsPerNode = load.Number(t, "TRIPOD_BENCH_PODS", s.podsPerNode)
	s.sequentialPods, s.podsWithProbe, s.concurrentVolumePods = min(s.sequentialPods, s.podsPerNode), min(s.podsWithProbe, s.podsPerNode), min(s.concurrentVolumePods, s.podsPerNode)
	if text := os.Getenv("TRIPOD_BENCH_REST"); text != "" {
		var err error
		if s.idleTimeWithPods, err = time.ParseDuration(text); err != nil || s.idleTimeWithPods <= 0 {
			t.Fatalf("TRIPOD_BENCH_REST=%s is not a positive duration such as 1h or 90s", text)
		}
		s.idleTimeWithoutPods, s.settleTime = min(s.idleTimeWithoutPods, s.idleTimeWithPods), min(s.settleTime, s.idleTimeWithPods)
	}
	return s
}

var (
	// out is the directory for node.json. If it is empty, the kubelet is not measured.
	out = os.Getenv("TRIPOD_BENCH")
	bed *testbed.Testbed
)

// The hosts that are measured.
const nodedHost, kubeletHost = 2, 3

func TestMain(m *testing.M) {
	testbed.Main(m, testbed.Spec{Name: "benchnode", Attach: true}, func(b *testbed.Testbed) { bed = b })
}

// node is a host with the node agent under measurement.
type node struct {
	agentName string
	host      int

	agentProcesses []procDir // noded and its standby, or the kubelet and kube-proxy
	runtimeProcess procDir
	apiUsers       []string // the agents' API user names
}

// newNode describes a host whose agents run as the given systemd units.
func newNode(t *testing.T, agent string, host int, units ...string) node {
	t.Helper()
	n := node{agentName: agent, host: host, runtimeProcess: unitProcess(t, host, "containerd"), apiUsers: []string{"system:node:" + bed.Host(host).Name()}}
	for _, u := range units {
		n.agentProcesses = append(n.agentProcesses, unitProcess(t, host, u))
	}
	return n
}

func (n node) name() string { return bed.Host(n.host).Name() }

// benchFixture is the fixture shared by all parts of the benchmark.
type benchFixture struct {
	scale
	client *kubernetes.Clientset
	nodes  []node // noded's, and the kubelet's where that is measured
}

// TestBench measures if TRIPOD_BENCH names the directory for node.json. Otherwise it is a smoke test of each part.
func TestBench(t *testing.T) {
	eventually(t, "the cluster is healthy", bed.CheckHealthy)
	r := &benchFixture{scale: smokeScale, client: bed.Client(t)}
	switchAgent, resultName := r.switchToKubelet, "node"
	if baseline != "" {
		switchAgent, resultName = switchToBaseline, "node-"+filepath.Base(baseline)
	}
	if out != "" {
		r.scale = fullScale(t)
		for _, host := range []int{nodedHost, kubeletHost} {
			drainNode(t, host)
			bed.Host(host).Run(t, "systemctl restart containerd noded noded-standby") // start fresh, like the kubelet
		}
		r.nodes = []node{switchAgent(t, kubeletHost)}
	}
	r.nodes = append([]node{newNode(t, "noded", nodedHost, "noded", "noded-standby")}, r.nodes...)
	var all []figure.Figure
	for _, part := range []struct {
		name    string
		measure func(*testing.T, *benchFixture) []figure.Figure
	}{
		{"rest", benchIdleUsage}, // first: the agents have done nothing yet
		{"pods", benchPodLatency},
		{"volumes", benchVolumeLatency},
	} {
		t.Run(part.name, func(t *testing.T) {
			figures := append(part.measure(t, r), figure.Load())
			if err := figure.Publish("", "node: "+part.name, figures); err != nil {
				t.Fatal(err)
			}
			all = append(all, figures...)
		})
	}
	t.Run("streams", func(t *testing.T) { benchStreams(t, r) }) // It writes a file of its own.
	if out == "" || len(all) == 0 {
		return
	}
	if err := figure.Publish(out, resultName, all); err != nil {
		t.Fatal(err)
	}
}

// drainNode drains a node and keeps it cordoned until the test ends.
func drainNode(t *testing.T, host int) {
	t.Helper()
	bed.Kubectl(t, "drain", bed.Host(host).Name(), "--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=120s")
	t.Cleanup(func() { bed.Kubectl(t, "uncordon", bed.Host(host).Name()) })
}

// pinPodToNode makes a pod schedule on this node, even while the node is cordoned.
func (n node) pinPodToNode(spec *corev1.PodSpec) {
	spec.NodeSelector = map[string]string{corev1.LabelHostname: n.name()}
	spec.Tolerations = append(spec.Tolerations, corev1.Toleration{Key: corev1.TaintNodeUnschedulable, Operator: corev1.TolerationOpExists})
}

// createNamespace creates a namespace, waits for its default ServiceAccount, and deletes it when the subtest ends.
func (r *benchFixture) createNamespace(t *testing.T) string {
	t.Helper()
	ctx := context.Background()
	ns, err := r.client.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "bench-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.client.CoreV1().Namespaces().Delete(ctx, ns.Name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			t.Errorf("remove namespace %s: %v", ns.Name, err)
		}
		eventually(t, "namespace "+ns.Name+" is gone", func() error {
			_, err := r.client.CoreV1().Namespaces().Get(ctx, ns.Name, metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				return nil
			}
			return fmt.Errorf("get it: %v", err)
		})
	})
	eventually(t, "the default ServiceAccount of "+ns.Name, func() error {
		_, err := r.client.CoreV1().ServiceAccounts(ns.Name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return ns.Name
}

// waitTimeout is long enough for a busy machine.
const waitTimeout = 4 * time.Minute

// eventually polls until f returns nil, and fails with its last error after the timeout.
func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	testbed.Eventually(t, waitTimeout, what, f)
}
