//go:build cluster

package autoscaling

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// Each step starts from the state that the previous one leaves.
func TestAutoscaling_FollowsTheLoadWithoutAFailedRequest(t *testing.T) {
	step := func(name string, run func(*testing.T)) {
		if !t.Run(name, run) {
			t.FailNow()
		}
	}
	peers, workers := []int{1, 2, 3}, []int{4, 5, 6}
	if testing.Short() {
		peers, workers = []int{1}, []int{2}
	}
	s := newSite(t, peers, workers)
	s.Host(1).Run(t, "controld fencing enable --lease-time 6s")
	s.startBMCs(t)
	step("WrongBMCIsRefused", s.testPowerOffIsRefused)
	if !testing.Short() {
		step("OperatorSwitchesHosts", s.testPowerCommands)
	}
	stopRequests := sync.OnceFunc(s.sendRequests(t, s.deploy(t, max(2, len(peers)))))
	defer stopRequests()
	step("IdleHostsStop", s.testIdleHostsStop)
	if testing.Short() {
		s.scale(t, 3)
		s.awaitReplicas(t, 3)
		return
	}
	step("HostsThatAreOffBlockNothing", s.testHostsThatAreOff)
	step("LoadRisesAndOneHostFails", s.testLoadRises)
	step("LoadFallsAndTheLeaderChanges", s.testLoadFalls)
	step("DrainStartsThePredictedHost", s.testDrainStartsAHost)
	step("UpgradeAndCARotationStartHosts", s.testMaintenance)
	for host, b := range s.bmcs {
		if host != 4 && b.powerCuts.Load() > 0 || slices.Contains(peers, host) && b.shutdowns.Load() > 0 {
			t.Errorf("host %d: got %d power cuts and %d shutdowns, want no power cut, and no shutdown of a peer", host, b.powerCuts.Load(), b.shutdowns.Load())
		}
	}
	stopRequests()
	step("UnwakeableHostStaysOn", s.testUnwakeableHostStaysOn)
	step("HostShutsDownThroughLogind", s.testShutdownThroughLogind)
	step("LeaderIsPowerCycled", s.testPowerCycleOfTheLeader)
}

func (s *site) awaitNodes(t *testing.T, what string, hosts []int, condition func(host int, node *corev1.Node) bool) {
	t.Helper()
	for _, host := range hosts {
		testbed.Await(t, s.Host(host).Name()+" "+what, func() error {
			node, err := s.node(t.Context(), host)
			if err == nil && !condition(host, node) {
				err = fmt.Errorf("it has the taints %v. %s", node.Spec.Taints, autoscaling.Explain(node))
			}
			return err
		})
	}
}

func (s *site) awaitOff(t *testing.T, hosts ...int) {
	t.Helper()
	s.awaitNodes(t, "is off", hosts, func(host int, node *corev1.Node) bool {
		state, _ := autoscaling.StateOf(node)
		return state.Phase == autoscaling.Off && !s.Host(host).IsOn()
	})
}

func (s *site) awaitInService(t *testing.T, hosts ...int) {
	t.Helper()
	s.awaitNodes(t, "is in service", hosts, func(host int, node *corev1.Node) bool {
		if len(node.Spec.Taints) > 0 || node.Spec.Unschedulable || !kubenode.IsReady(node) {
			return false
		}
		bootID, _ := s.Host(host).Try("cat /proc/sys/kernel/random/boot_id") // It is empty while the host is off.
		return bootID == node.Status.NodeInfo.BootID
	})
}

func (s *site) awaitReason(t *testing.T, host int, text string) {
	t.Helper()
	testbed.Await(t, "the reason", func() error { return s.controldSays("why node "+s.Host(host).Name(), true, text) })
}

// predictDrain returns what `controld whatif` says about the application's pods on a host.
func (s *site) predictDrain(t *testing.T, host int) []report.Pod {
	t.Helper()
	var answer report.Report
	testbed.Must(t, json.Unmarshal([]byte(s.Host(1).Run(t, "controld whatif node --drain -o json "+s.Host(host).Name())), &answer))
	pods, services := answer.Hosts[0].Pods, answer.Hosts[0].Services
	if len(services) != loadBalancers || slices.ContainsFunc(services, func(i report.Impact) bool { return i.Outcome != report.Survives }) {
		t.Fatalf("got %#v, want all Services to survive", services)
	}
	return slices.DeleteFunc(pods, func(pod report.Pod) bool { return pod.Owner != "Deployment/web" })
}

// checkPrediction compares predicted moves with the nodes of the pods before and after them.
func checkPrediction(t *testing.T, predicted []report.Pod, before, after map[string]string) {
	t.Helper()
	var allowed, actual []string
	for _, pod := range predicted {
		if allowed = slices.Concat(allowed, []string{pod.To}, pod.Alternatives); pod.Outcome != report.Moves || after[pod.Name] != "" {
			t.Errorf("got the prediction %+v and the pods %v, want a move in both", pod, after)
		}
	}
	for pod, node := range after {
		if before[pod] == "" {
			actual = append(actual, node)
		}
	}
	if len(actual) == 0 || len(actual) != len(predicted) || slices.ContainsFunc(actual, func(node string) bool { return !slices.Contains(allowed, node) }) {
		t.Errorf("got new pods on %v, want them as predicted: %+v", actual, predicted)
	}
}

func (s *site) testIdleHostsStop(t *testing.T) {
	for host, b := range s.bmcs { // The peers opt in too, and must stay on.
		b.spec.Autoscale = true
		s.Host(host).ApplyMachine(t, b.spec)
	}
	s.awaitNodes(t, "has a providerID", slices.Concat(s.peers, s.workers), func(_ int, node *corev1.Node) bool { return node.Spec.ProviderID == "tripod://"+node.Name })
	s.awaitOff(t, s.workers...)
	s.awaitReason(t, 1, "control-plane peer")
}

func (s *site) testHostsThatAreOff(t *testing.T) {
	s.Host(1).Kubectl(t, "rollout", "restart", "daemonset/agent")
	s.Host(1).Kubectl(t, "rollout", "status", "daemonset/agent", "--timeout", "3m")
	s.configure(t, "scale-down-enabled", "never")
	testbed.Await(t, "the invalid setting is reported", func() error { return s.controldSays("status", false, "must be true or false") })
	s.configure(t, "scale-down-enabled", "true")
	s.awaitNodes(t, "is uncordoned", s.workers, func(_ int, node *corev1.Node) bool { return !node.Spec.Unschedulable })
	testbed.Await(t, "the cluster is healthy", func() error { return s.controldSays("status", true, "SwitchedOff") })
}

func (s *site) testLoadRises(t *testing.T) {
	s.bmcs[4].failNextBoot.Store(true)
	s.Host(1).Kubectl(t, "cordon", s.Host(6).Name())
	s.configure(t, "max-node-provision-time", "20s")
	s.scale(t, 7) // The peers have room for six.
	s.awaitEvent(t, "ScaleUpTimedOut", "did not become Ready")
	s.configure(t, "max-node-provision-time", "15m")
	s.awaitEvent(t, "TriggeredScaleUp", s.Host(5).Name())
	s.awaitReplicas(t, 7)
	testbed.Must(t, s.controldSays("status", false, "gave up on host "+s.Host(4).Name()))

	s.scale(t, 9)
	s.awaitEvent(t, "NotTriggerScaleUp", "2 cannot be started")
	s.awaitReason(t, 6, "it is cordoned")
	s.Host(1).Kubectl(t, "uncordon", s.Host(6).Name())
	s.awaitReplicas(t, 9)
	s.awaitReason(t, 6, "NoRoom")
	if pods := s.predictDrain(t, 6); len(pods) != 1 || pods[0].Reason != "NoRoom" {
		t.Errorf("got %+v from whatif, want one pod without room, as the autoscaler says", pods)
	}
	leader, err := s.Cluster().Leader()
	testbed.Must(t, err)
	const failedStart = `cluster_autoscaler_failed_scale_ups_total{gpu_resource_name="",reason="timeout"} 1`
	if !strings.Contains(s.Host(leader).Kubectl(t, "get", "--raw", "/metrics"), failedStart) {
		t.Errorf("the leader's metrics lack %s", failedStart)
	}
}

func (s *site) testLoadFalls(t *testing.T) {
	s.configure(t, "scale-down-enabled", "false")
	kept := map[string]bool{}
	for pod, node := range s.awaitReplicas(t, 9) { // Keep one pod on each host, so that the drains have to move pods.
		if !kept[node] {
			kept[node] = true
			s.Host(1).Kubectl(t, "annotate", "pod", pod, corev1.PodDeletionCost+"=1")
		}
	}
	s.scale(t, 5)
	s.Host(1).Run(t, "controld node power cycle --hard "+s.Host(4).Name()) // The warning about the failed start recommends this.
	s.awaitInService(t, 4)
	before := s.awaitReplicas(t, 5)
	predicted := append(s.predictDrain(t, 5), s.predictDrain(t, 6)...)

	s.configure(t, "node-delete-delay-after-taint", "1h") // The drains stay at their start until the leader restarts.
	s.configure(t, "scale-down-enabled", "true")
	s.awaitReason(t, 4, "is draining")
	s.configure(t, "scale-down-unneeded-time", "1h")
	leader, err := s.Cluster().Leader()
	testbed.Must(t, err)
	s.Host(leader).Run(t, "systemctl restart controld")
	s.awaitNodes(t, "is no longer drained", s.workers, func(_ int, node *corev1.Node) bool {
		return !node.Spec.Unschedulable && !autoscaling.HasTaint(node, autoscaling.DrainingTaint)
	})
	s.awaitEvent(t, "ScaleDownCancelled", "restarted")
	s.configure(t, "node-delete-delay-after-taint", "5s")
	s.configure(t, "scale-down-unneeded-time", "2s")
	s.awaitOff(t, s.workers...)
	checkPrediction(t, predicted, before, s.awaitReplicas(t, 5))
}

func (s *site) testDrainStartsAHost(t *testing.T) {
	s.scale(t, 6)
	before := s.awaitReplicas(t, 6)
	predicted := s.predictDrain(t, 3)
	if !slices.ContainsFunc(predicted, func(pod report.Pod) bool { return pod.StartsHost }) {
		t.Errorf("got %+v, want a pod that starts a host", predicted)
	}
	s.Host(1).Kubectl(t, "drain", s.Host(3).Name(), "--ignore-daemonsets", "--timeout", "3m")
	checkPrediction(t, predicted, before, s.awaitReplicas(t, 6))
}

func (s *site) testMaintenance(t *testing.T) {
	off := slices.DeleteFunc(slices.Clone(s.workers), func(host int) bool { return s.Host(host).IsOn() })
	if len(off) != 2 {
		t.Fatalf("got the hosts %v off, want two", off)
	}
	s.configure(t, "scale-down-enabled", "false")
	s.Host(1).Run(t, "controld supply add /srv/repo")
	testbed.Must(t, s.controldSays("upgrade --check --skip "+s.Host(off[1]).Name(), true, ""))
	if !s.Host(off[0]).IsOn() || s.Host(off[1]).IsOn() {
		t.Fatalf("got the power states %v and %v for the hosts %v, want only the skipped host off", s.Host(off[0]).IsOn(), s.Host(off[1]).IsOn(), off)
	}
	s.Host(1).Run(t, "controld certificates rotate")
	s.awaitNodes(t, "has certificates from the new CA", off[1:], func(_ int, node *corev1.Node) bool {
		return strings.Count(node.Annotations[pki.CertificatesAnnotation], `"generation":2`) == 2
	})
}
