//go:build cluster

package guesthost

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// disableMemoryProtection restarts noded for this test with extra settings, and without memory eviction and memory
// reservation. Eviction would remove the pods when memory runs out, and reserved memory would stay out of swap
// regardless of the swap settings.
func disableMemoryProtection(t *testing.T, more string) {
	t.Helper()
	restart := func(with string) {
		runOnHost(t, "cat >/etc/noded/noded.yaml <<'END'\n%s\nEND\nsystemctl restart noded", with)
	}
	t.Cleanup(func() { restart(nodedConfigYAML) })
	restart(strings.Replace(nodedConfigYAML, "TieredReservation", "None", 1) + "evictionHard: {memory.available: 0}\n" + more)
}

// forceSwap makes a host process allocate more memory than is available. With -short it instead reclaims memory from
// the cgroups of the pods, noded and the test's processes. It fails unless a marker held by a test process reaches the
// swap disk, and returns the disk's content.
func forceSwap(t *testing.T) []byte {
	t.Helper()
	first, second := rand.Text(), rand.Text() // concatenated only in the memory of the marker process
	want := `dd if=/dev/zero of=/dev/null count=1 iflag=fullblock bs=$(awk '/^MemAvailable/ {print $2 + 300000}' /proc/meminfo)K`
	if testing.Short() {
		want = `for g in kubepods.slice system.slice/noded.service system.slice/ssh.service; do
			cat /sys/fs/cgroup/$g/memory.current >/sys/fs/cgroup/$g/memory.reclaim || true; done` // the write fails if some memory cannot be reclaimed
	}
	runOnHost(t, `cd $(mktemp -d); mkfifo held
		sh -c 'x=$0$1; for i in 1 2 3 4 5 6 7 8 9 10 11 12; do x=$x$x; done; : >held; : <held' %s %s &
		: <held; trap ': >held' EXIT; %s`, first, second, want)
	disk, err := os.ReadFile(filepath.Join(bed.Fleet.Dir, "guest/swap"))
	testbed.Must(t, err)
	if !bytes.Contains(disk, []byte(first+second)) {
		t.Fatal("no process of the host was swapped")
	}
	return disk
}

const burstable = `requests: {memory: 200Mi}`

func TestNoSwap_PodsStayOutOfSwap(t *testing.T) {
	disableHugePages(t)
	s, secret := newTestNamespace(t), rand.Text()
	bed.Kubectl(s, "-n", s.name, "create", "secret", "generic", "s", "--from-literal=word="+secret)
	var pods []*v1.Pod
	classes := map[string]string{"guaranteed": guaranteed, "burstable": burstable, "best-effort": bestEffort}
	for name, resources := range classes {
		s.apply(s.podManifest(name, resources, "word=$(cat /secret/word); cp /secret/word /memory/; "+allocateMemoryScript(30, name), hostNetwork))
	}
	for name := range classes {
		pods = append(pods, s.waitForRunning(name))
		s.waitForFiles(name)
	}
	if !testing.Short() {
		disableMemoryProtection(t, "") // the Secret's pages now belong to a noded process that has exited
	}
	if bytes.Contains(forceSwap(t), []byte(secret)) {
		t.Error("a Secret is on the swap disk")
	}
	if n := readInts(t, "cat %s/memory.swap.current", podsCgroup)[0]; n > 0 {
		t.Errorf("pods have %d bytes in swap", n)
	}
	for _, p := range pods {
		s.wantNotRestarted(p)
	}
	if swap := waitForHealthyNode(t).Status.NodeInfo.Swap; swap == nil || *swap.Capacity < 1000*mib {
		t.Errorf("got the Node swap status %v, want a capacity of at least 1000 MiB", swap)
	}
}

func TestLimitedSwap_BurstableShare(t *testing.T) {
	disableHugePages(t)
	s, n := newTestNamespace(t), waitForHealthyNode(t)
	disableMemoryProtection(t, "memorySwap: {swapBehavior: LimitedSwap}")
	s.apply(s.podManifest("burstable", burstable, allocateMemoryScript(300, "burstable"), hostNetwork),
		s.podManifest("critical", burstable, allocateMemoryScript(30, "critical"), hostNetwork, "priorityClassName: system-cluster-critical,"),
		s.podManifest("guaranteed", guaranteed, allocateMemoryScript(30, "guaranteed"), hostNetwork), s.podManifest("best-effort", bestEffort, allocateMemoryScript(30, "best-effort"), hostNetwork),
		// This pod exceeds its memory limit and survives only by swapping.
		s.podManifest("spilling", `requests: {memory: 150Mi}, limits: {memory: 160Mi}`, allocateMemoryScript(180, "spilling"), hostNetwork))
	s.waitForFiles("burstable", "critical", "guaranteed", "best-effort", "spilling")
	runOnHost(t, "systemctl daemon-reload")
	forceSwap(t)
	share := func(request int64) uint64 {
		return uint64(float64(request)/float64(n.Status.Capacity.Memory().Value())*float64(*n.Status.NodeInfo.Swap.Capacity)) &^ 4095
	}
	stats := getStatsSummary(t)
	for name, limit := range map[string]uint64{"burstable": share(200 * mib), "spilling": share(150 * mib), "critical": 0, "guaranteed": 0, "best-effort": 0} {
		p := s.waitForRunning(name)
		swap := s.statsOf(stats, name).Containers[0].Swap
		t.Logf("%s has %d KiB in swap, and may have %d", name, *swap.SwapUsageBytes>>10, limit>>10)
		if has := *swap.SwapUsageBytes; has > limit || has < limit/8 || swap.SwapAvailableBytes == nil || has+*swap.SwapAvailableBytes != limit || containerStatus(p).RestartCount > 0 {
			t.Errorf("%s: swap %+v, status %v", name, swap, &p.Status)
		}
	}
	p := s.resize("burstable", `{"requests": {"memory": "400Mi"}}`)
	if got := readInts(t, "cat %s/memory.swap.max %s/memory.swap.max", containerCgroup(p), podCgroup(p)); uint64(got[0]) != share(400*mib) || got[1] != got[0] {
		t.Errorf("with twice the request container and pod may swap %v, want %d", got, share(400*mib))
	}
	runOnHost(t, "sed -i /^memorySwap/d /etc/noded/noded.yaml; systemctl restart noded")
	await(t, "without the setting running pods swap no more", func() error {
		_, err := runGuestHostTool("in", "sh", "-c", strings.ReplaceAll("grep -x 0 @ || { cat @; false; }", "@", podCgroup(p)+"/memory.swap.max"))
		return err
	})
}
