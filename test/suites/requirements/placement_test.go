//go:build cluster

package requirements

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const rackLabel = "topology.tripod.dev/rack"

const secondScheduler = "workloads/second-scheduler.md"

// startScheduler follows the manual on each host, with the given configuration.
func startScheduler(t *testing.T, config string, on ...testbed.Host) {
	t.Cleanup(func() {
		for _, h := range on {
			h.Run(t, "systemctl disable --now second-scheduler; rm -r /etc/second-scheduler")
		}
		first.Run(t, "kubectl delete clusterrolebinding second-scheduler second-scheduler-volumes; kubectl -n kube-system delete role,rolebinding second-scheduler")
	})
	first.Run(t, manualBlock(t, secondScheduler, "clusterrolebinding"))
	for _, h := range on {
		h.Run(t, "cd /root"+manualBlock(t, secondScheduler, "controld kubeconfig")+
			withInput("cat >/etc/second-scheduler/config.yaml", config)+
			withInput("cat >/etc/systemd/system/second-scheduler.service", manualBlock(t, secondScheduler, "[Service]"))+
			manualBlock(t, secondScheduler, "systemctl enable"))
	}
}

func TestStandaloneSchedulers_OnlyTheLeaseHolderSchedules(t *testing.T) {
	bed.AwaitHealthy(t)
	apply(t, deployment("batch", 1, 10, "schedulerName: batch"))
	startScheduler(t, manualBlock(t, secondScheduler, "KubeSchedulerConfiguration"), bed.Host(2), bed.Host(3))
	awaitScheduled(t, "batch", 1)
	const (
		holder = "kubectl -n kube-system get lease tripod-scheduler -o jsonpath={.spec.holderIdentity} | cut -d_ -f1"
		bound  = `cd /root; wget -qO metrics http://127.0.0.1:10259/metrics; awk '/^scheduler_schedule_attempts_total.*"scheduled"/ {n += $2} END {print n+0}' metrics`
	)
	active, standby := bed.Host(2), bed.Host(3)
	if first.Run(t, holder) == standby.Name() {
		active, standby = standby, active
	}
	active.AwaitEqual(t, bound, "1")
	standby.AwaitEqual(t, bound, "0")

	t.Log("The holder hangs, and the other instance takes over when the Lease expires.")
	active.Run(t, "systemctl kill -s STOP second-scheduler")
	first.Run(t, "kubectl scale deployment batch --replicas 3")
	first.AwaitEqual(t, holder, standby.Name())
	standby.AwaitEqual(t, bound, "2")

	t.Log("The former holder resumes and fails, so systemd restarts it as the standby.")
	active.Run(t, "systemctl kill -s CONT second-scheduler")
	active.AwaitEqual(t, "systemctl show --value -p NRestarts second-scheduler", "1")
	active.AwaitEqual(t, bound, "0")

	t.Log("The new holder stops, and the first instance takes over again.")
	standby.Run(t, "systemctl stop second-scheduler")
	first.Run(t, "kubectl scale deployment batch --replicas 4")
	first.AwaitEqual(t, holder, active.Name())
	active.AwaitEqual(t, bound, "1")
	awaitScheduled(t, "batch", 4)
}

func TestPackingProfile_FillsNodesNearTheService(t *testing.T) {
	bed.AwaitHealthy(t)
	first.AwaitEqual(t, "kubectl get pods -o name", "")
	// A standalone scheduler saves five restarts of controld. It must leave the default profile to the leader.
	config := strings.Replace(manualBlock(t, "workloads/bin-packing.md", "KubeSchedulerConfiguration"), "- schedulerName: default-scheduler\n", "", 1)
	startScheduler(t, config, first)
	for number, place := range map[int]string{1: "a1", 2: "b1", 3: "a2", 4: "b2", 5: "a1"} {
		first.Run(t, fmt.Sprintf("kubectl label --overwrite node %s topology.kubernetes.io/zone=%s %s=%s", bed.Host(number).Name(), place[:1], rackLabel, place))
	}
	// Two of these pods fill a node. The first one follows the affinity, and the others stay as near to it as they can.
	apply(t, "apiVersion: v1\nkind: Service\nmetadata: {name: packed}\nspec: {selector: {app: packed}, ports: [{port: 80}]}"+
		deployment("packed", 3, 800, "schedulerName: packing, affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: "+
			"[{weight: 1, preference: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: ["+last.Name()+"]}]}}]}}"))
	expectPlacement(t, "packed", 1, 5, 5)
	first.Run(t, "kubectl scale deployment packed --replicas 5")
	expectPlacement(t, "packed", 1, 1, 3, 5, 5)

	t.Log("Without a Service, the profile fills the half-used node, while the default profile takes the empty ones.")
	apply(t, deployment("filler", 1, 800, "schedulerName: packing")+deployment("spread", 2, 100, ""))
	expectPlacement(t, "filler", 3)
	expectPlacement(t, "spread", 2, 4)
}

func expectPlacement(t *testing.T, name string, want ...int) {
	t.Helper()
	var got []int
	for _, node := range awaitScheduled(t, name, len(want)) {
		h, _ := bed.HostNamed(node) // An unknown node has the number 0.
		got = append(got, h.Number)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("%s: got pods on the hosts %v, want %v", name, got, want)
	}
}
