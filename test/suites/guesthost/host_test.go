//go:build cluster

package guesthost

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func getFromNode(t *testing.T, path string) []byte {
	t.Helper()
	var page []byte
	await(t, "the node answers "+path, func() (err error) {
		page, err = api.RESTClient().Get().AbsPath("/api/v1/nodes", node, "proxy", path).DoRaw(t.Context())
		return err
	})
	return page
}

func getStatsSummary(t *testing.T) (s statsapi.Summary) {
	t.Helper()
	testbed.Must(t, json.Unmarshal(getFromNode(t, "stats/summary"), &s))
	return s
}

func (s testNamespace) statsOf(all statsapi.Summary, pod string) statsapi.PodStats {
	s.Helper()
	for _, p := range all.Pods {
		if p.PodRef.Namespace == s.name && p.PodRef.Name == pod && len(p.Containers) == 1 {
			return p
		}
	}
	s.Fatalf("the summary has no pod %s with a container", pod)
	return statsapi.PodStats{}
}

// resize patches the resources of a pod's container and waits until they are applied.
func (s testNamespace) resize(name, resources string) *v1.Pod {
	s.Helper()
	bed.Kubectl(s, "-n", s.name, "patch", "pod", name, "--subresource=resize", "-p", `{"spec": {"containers": [{"name": "c", "resources": `+resources+`}]}}`)
	return s.waitForPod(name, "is resized", func(p *v1.Pod) bool {
		has, wants := containerStatus(p).Resources, p.Spec.Containers[0].Resources
		return has != nil && has.String() == wants.String() && !strings.Contains(p.Status.String(), "PodResize")
	})
}

func TestStats_MatchUsage(t *testing.T) {
	s := newTestNamespace(t)
	s.apply(s.podManifest("known", `limits: {cpu: 200m, memory: 100Mi}`, "dd if=/dev/zero of=/host/out bs=1M count=2 oflag=direct; timeout 600 sh -c 'while :; do :; done' & "+allocateMemoryScript(50, "known")))
	s.waitForRunning("known")
	s.waitForFiles("known")
	within := func(what string, got, least, most float64) {
		t.Helper()
		if t.Logf("%s: %v", what, got); got < least || got > most {
			t.Errorf("%s: got %v, want %v to %v", what, got, least, most)
		}
	}
	all := getStatsSummary(t)
	pod := s.statsOf(all, "known")
	c, n := pod.Containers[0], all.Node
	within("the container's MiB", float64(*c.Memory.WorkingSetBytes)/mib, 50, 70)
	within("the pod's MiB", float64(*pod.Memory.WorkingSetBytes)/mib, float64(*c.Memory.WorkingSetBytes)/mib-1, 75)
	within("the node's MiB", float64(*n.Memory.WorkingSetBytes)/mib, 100, 1500)
	within("the node's used and available MiB", float64(*n.Memory.WorkingSetBytes+*n.Memory.AvailableBytes)/mib, 1900, 2048)
	within("the container's millicores", float64(*c.CPU.UsageNanoCores)/1e6, 50, 300)
	within("the node's millicores", float64(*n.CPU.UsageNanoCores)/1e6, 50, 2200)
	within("seconds that the container waited for a processor", float64(c.CPU.PSI.Some.Total)/1e6, 0.1, 600)
	within("seconds that the node waited for its disk", float64(n.IO.PSI.Some.Total)/1e6, 0.001, 7200)
	within("the pod's processes", float64(*pod.ProcessStats.ProcessCount), 5, 9)
	within("system containers", float64(len(n.SystemContainers)), 3, 3)

	page := getFromNode(t, "metrics/cadvisor")
	for name, bounds := range map[string][2]float64{
		"container_memory_rss": {50 * mib, 70 * mib}, "container_spec_memory_limit_bytes": {100 * mib, 100 * mib}, "container_memory_swap": {0, 0},
		"container_spec_cpu_quota": {20000, 20000}, "container_cpu_cfs_throttled_periods_total": {1, 6000}, "container_fs_writes_bytes_total": {2 * mib, 10 * mib},
		"container_pressure_cpu_waiting_seconds_total": {0.1, 600}, "container_threads": {4, 8},
	} {
		m := regexp.MustCompile(`(?m)^` + name + `\{container="c",.*namespace="` + s.name + `".*\} (\S+)`).FindSubmatch(page)
		if m == nil {
			t.Errorf("no series %s of the container", name)
			continue
		}
		got, err := strconv.ParseFloat(string(m[1]), 64)
		testbed.Must(t, err)
		within(name, got, bounds[0], bounds[1])
	}

	var top string
	await(t, "kubectl top has the pod", func() (err error) {
		top, err = bed.TryKubectl("top", "pod", "-n", s.name, "known", "--no-headers")
		return err
	})
	var cpu, memory float64
	_, err := fmt.Sscanf(top, "known %fm %fMi", &cpu, &memory)
	testbed.Must(t, err)
	within("top's millicores", cpu, 50, 300)
	within("top's MiB", memory, 50, 75)
}

func TestLimits_SurviveResizeAndReload(t *testing.T) {
	s := newTestNamespace(t)
	runOnHost(t, "mkdir -p %s; mkfifo %[1]s/gate", s.dir())
	s.apply(s.podManifest("growing", `limits: {cpu: 255m, memory: 100Mi}`, ": </host/gate; "+allocateMemoryScript(150, "growing"), hostNetwork),
		s.podManifest("forking", burstable+", limits: {memory: 300Mi}", "(for i in $(seq 200); do sleep 3000 & done); : >/host/forked; exec sleep 3000", hostNetwork))
	s.waitForRunning("growing")
	growing, forking := s.resize("growing", `{"requests": {"cpu": "505m", "memory": "200Mi"}, "limits": {"cpu": "505m", "memory": "200Mi"}}`), s.waitForRunning("forking")
	s.waitForFiles("forked")
	if n := readInts(t, "cat %s/pids.current", podCgroup(forking))[0]; n > podPIDLimit || n < podPIDLimit-5 {
		t.Errorf("a pod that wants 200 processes has %d, and may have %d", n, podPIDLimit)
	}

	attributes := func() string {
		return runOnHost(t, `cd %s; grep -r --include=cpu.weight --include=cpu.max --include=pids.max --include=memory.min --include=memory.low --include=memory.max \
			--include=memory.swap.max --include=memory.oom.group . . | sort`, podsCgroup)
	}
	wanted := []string{
		podCgroup(growing) + "/memory.max:209715200", podCgroup(growing) + "/memory.min:209715200", podCgroup(growing) + "/cpu.weight:20", podCgroup(growing) + "/cpu.max:51000 100000",
		containerCgroup(growing) + "/memory.max:209715200", containerCgroup(growing) + "/memory.min:209715200", containerCgroup(growing) + "/memory.oom.group:1",
		containerCgroup(forking) + "/pids.max:max", containerCgroup(forking) + "/memory.low:209715200", podsCgroup + "/memory.min:209715200", podsCgroup + "/kubepods-burstable.slice/memory.low:209715200",
		podsCgroup + "/kubepods-besteffort.slice/cpu.weight:1", podsCgroup + "/cpu.weight:79",
	}
	var before string
	await(t, "the pod and QoS cgroups have the expected attributes", func() error {
		before = attributes()
		for _, want := range wanted {
			if want = "." + strings.TrimPrefix(want, podsCgroup); !strings.Contains(before+"\n", want+"\n") {
				return fmt.Errorf("the kernel lacks %s", want)
			}
		}
		return nil
	})
	for _, command := range []string{"systemctl daemon-reload", "systemctl daemon-reexec", "systemctl restart containerd noded"} {
		runOnHost(t, "%s; systemctl show -p Version", command) // systemd responds only after the work queued by the reload
		s.statsOf(getStatsSummary(t), "growing")
		await(t, "after "+command+" the kernel has what it had", func() error {
			for l := range strings.SplitSeq(attributes(), "\n") {
				// systemd rounds CPU quotas to whole percents. memory.oom.group does not matter for a sandbox, which
				// has one process.
				if !strings.Contains(before+"\n", l+"\n") && !strings.Contains(l, ".scope/cpu.max:51000 ") && !strings.HasSuffix(l, ".scope/memory.oom.group:1") {
					return fmt.Errorf("got %s", l)
				}
			}
			return nil
		})
	}
	runOnHost(t, "timeout 200 sh -c ': >%s/gate'", s.dir())
	s.waitForFiles("growing") // more than its first limit
	s.wantNotRestarted(growing)
	s.wantNotRestarted(forking)
	bed.Kubectl(s, "-n", s.name, "delete", "pods", "--all", "--grace-period=1")
	await(t, "nothing of the pods is left with systemd or the kernel", func() error {
		if left := runOnHost(t, "{ systemctl list-units --all --plain --no-legend; find %s /run/systemd -maxdepth 2; } | grep -e -pod -e cri-containerd-[0-9a-f] || true", podsCgroup); left != "" {
			return fmt.Errorf("got %s", left)
		}
		return nil
	})
}

func TestShutdown_TerminatesPodsByPriority(t *testing.T) {
	s := newTestNamespace(t)
	recordingPod := func(name string, seconds int, more string) string {
		return s.podManifest(name, bestEffort, fmt.Sprintf(`trap "sleep %d; echo %s >>/host/ends; exit" TERM; : >/host/%[2]s; sleep 3000 & wait`, seconds, name), "terminationGracePeriodSeconds: 60,", more)
	}
	// The first pod takes longer to terminate than logind's default inhibitor delay.
	s.apply(recordingPod("db", 15, ""), recordingPod("job", 0, "restartPolicy: Never,"), recordingPod("needed", 0, "priorityClassName: system-cluster-critical,"))
	s.waitForFiles("db", "job", "needed")
	if locks := runOnHost(t, "systemd-inhibit --list"); !strings.Contains(locks, "noded") {
		t.Errorf("logind has the locks %s", locks)
	}
	_, err := runGuestHostTool("stop")
	testbed.Must(t, err)
	s.waitForPod("job", "has failed", func(p *v1.Pod) bool { return p.Status.Phase == v1.PodFailed && p.Status.Reason == "Terminated" })
	_, err = runGuestHostTool("up")
	testbed.Must(t, err)
	if ends := strings.Fields(runOnHost(t, "cat %s/ends", s.dir())); strings.Join(ends, " ") != "job db needed" {
		t.Errorf("got the termination order %v, want job, db, needed", ends)
	}
	for _, name := range []string{"db", "needed"} {
		s.waitForPod(name, "runs again", func(p *v1.Pod) bool {
			return containerStatus(p).State.Running != nil && containerStatus(p).RestartCount == 1
		})
	}
}
