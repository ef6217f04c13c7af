//go:build cluster

package node

import (
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	// apiHost has neither of the measured agents, so both streams cross the same number of hosts.
	apiHost = 1

	serverContainer = "c" // see serverPod
	shellContainer  = "shell"
	// logLineFormat gives a line of 100 bytes, in both Go and awk.
	logLineFormat = "%07d level=info component=gateway message=request-served method=GET status=200 bytes=1024 ms=3.2"
)

// streamPod is the pod that the streams of one node lead to.
type streamPod struct {
	node            node
	namespace, name string
	apiURL          string
	client          *kubernetes.Clientset
}

// A streamOperation is what one row repeats.
type streamOperation struct {
	// run does an operation and checks its result. n counts from 1 in each turn.
	run func(n int64) error
	// verify checks the files of a turn and removes them. It is optional, and is not measured.
	verify func(operations int)
}

type streamCase struct {
	name  string
	setUp func(*testing.T, streamPod) streamOperation
}

// benchStreams measures exec, logs, port-forward and kubectl cp, and prints the ratios worst first.
func benchStreams(t *testing.T, r *benchFixture) {
	pods := r.startStreamPods(t)
	var figures []figure.Figure
	for _, c := range r.streamCases() {
		t.Run(c.name, func(t *testing.T) { figures = append(figures, r.measureStream(t, pods, c)...) })
	}
	report := figure.Report{
		Title: "Exec, logs, port-forward and kubectl cp", Other: "kubelet", Figures: figure.WorstFirst(append(figures, figure.Load())),
		Source: "Written by one run of `make bench NAME=node PART=streams`.",
	}
	dir, file := out, "wide-streams"
	if baseline != "" {
		report.Other, file = "another build", file+"-"+filepath.Base(baseline)
	}
	if t.Failed() {
		dir = ""
	}
	testbed.Must(t, report.Publish(dir, file))
}

// startStreamPods starts a pod on each node. Besides the web server, it has a container with a shell and a long log.
func (r *benchFixture) startStreamPods(t *testing.T) (pods []streamPod) {
	ns := r.createNamespace(t)
	w := r.watchPods(t, ns)
	apiURL, client := bed.Host(apiHost).RESTConfig(t).Host, bed.Host(apiHost).Client(t)
	script := fmt.Sprintf(`awk 'BEGIN { for (i = 0; i < %d; i++) printf "%s\n", i }'; exec sleep infinity`, r.logLines, logLineFormat)
	for _, n := range r.nodes {
		pod := serverPod(n, n.agentName, true)
		pod.Spec.TerminationGracePeriodSeconds = new(int64(1)) // sleep ignores SIGTERM.
		pod.Spec.Containers[0].Env = nil                       // The server starts without a delay.
		pod.Spec.Containers = append(pod.Spec.Containers, corev1.Container{Name: shellContainer, Image: "tripod.local/client:1", Command: []string{"sh", "-ec", script}})
		_, err := r.client.CoreV1().Pods(ns).Create(t.Context(), pod, metav1.CreateOptions{})
		testbed.Must(t, err)
		pods = append(pods, streamPod{node: n, namespace: ns, name: pod.Name, apiURL: apiURL, client: client})
	}
	for _, p := range pods {
		w.awaitPodState(t, p.name, "is ready", func(s podStateTimes) time.Time { return s.ready })
	}
	return pods
}

// measureStream lets the nodes take turns, and returns the wall time and the agents' CPU time of one operation.
func (r *benchFixture) measureStream(t *testing.T, pods []streamPod, c streamCase) []figure.Figure {
	type side struct {
		streamOperation
		cpu   func() time.Duration
		turns []load.Result
	}
	turn := func(s *side, duration time.Duration) load.Result {
		limits := load.Limits{Ops: math.MaxInt32, Time: duration}
		if duration == 0 {
			limits.Ops = 1
		}
		result := load.Drive(t, 1, limits, s.cpu, func(_ int, n int64) error { return s.run(n) })
		if result.Ops == 0 {
			t.Fatalf("the machine stalled for a whole turn of %v", duration)
		}
		if s.verify != nil {
			s.verify(result.Ops)
		}
		return result
	}
	var sides []*side
	for _, p := range pods {
		s := &side{streamOperation: c.setUp(t, p), cpu: p.node.agentCPUClock(t)}
		turn(s, 0) // a warm-up
		sides = append(sides, s)
	}
	// The order is reversed in each round, so that a steady drift of the machine's speed affects both nodes equally.
	order := slices.Clone(sides)
	for range r.streamRounds {
		slices.Reverse(order)
		for _, s := range order {
			s.turns = append(s.turns, turn(s, r.streamTurnTime))
		}
	}
	return []figure.Figure{
		lowerIsBetter(c.name+", wall time", "ms", sides, func(s *side) float64 {
			return load.Median(s.turns, func(turn load.Result) float64 { return figure.Milliseconds(turn.P50) })
		}),
		lowerIsBetter(c.name+", agents' CPU time", "ms", sides, func(s *side) float64 {
			var sum load.Result
			for _, turn := range s.turns {
				sum.Ops, sum.CPU = sum.Ops+turn.Ops, sum.CPU+turn.CPU
			}
			return sum.CPUPerOp() / 1000
		}),
	}
}

// kubectl returns a command of this tree's kubectl on the switch, for the pod's namespace.
func (p streamPod) kubectl(t *testing.T, args ...string) *exec.Cmd {
	return bed.Fleet.Command(t.Context(), append([]string{"run", "kubectl", "--kubeconfig", bed.Kubeconfig(), "--server", p.apiURL, "-n", p.namespace}, args...)...)
}

// runKubectl returns the standard output of a command.
func (p streamPod) runKubectl(t *testing.T, args ...string) (string, error) {
	var stderr strings.Builder
	command := p.kubectl(t, args...)
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("kubectl %q: %w\n%s%s", args, err, output, &stderr)
	}
	return string(output), nil
}

// checkExec runs a command in the shell container, and compares its output.
func (p streamPod) checkExec(t *testing.T, want string, command ...string) error {
	got, err := p.runKubectl(t, append([]string{"exec", p.name, "-c", shellContainer, "--"}, command...)...)
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("%q in pod %s: got %q, want %q", command, p.name, got, want)
	}
	return nil
}
