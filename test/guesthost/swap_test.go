package guesthost

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

// unguarded restarts noded, for this test, with more settings and without two: it would evict the pods of a host that has
// no memory available, and memory that is protected would stay out of swap for that reason alone.
func unguarded(t *testing.T, more string) {
	t.Helper()
	restart := func(with string) { in(t, "cat >/etc/noded/noded.yaml <<'END'\n%s\nEND\nsystemctl restart noded", with) }
	t.Cleanup(func() { restart(settings) })
	restart(strings.Replace(settings, "TieredReservation", "None", 1) + "evictionHard: {memory.available: 0}\n" + more)
}

// squeeze has a process of the host want more memory than there is, or in short has the kernel take back all that it can
// of pods, noded and the test's own processes. It fails unless what one of the last holds is on the swap disk then, and
// returns that disk.
func squeeze(t *testing.T) []byte {
	t.Helper()
	first, second := rand.Text(), rand.Text() // joined in that process alone
	want := `dd if=/dev/zero of=/dev/null count=1 iflag=fullblock bs=$(awk '/^MemAvailable/ {print $2 + 300000}' /proc/meminfo)K`
	if testing.Short() {
		want = `for g in kubepods.slice system.slice/noded.service system.slice/ssh.service; do
			cat /sys/fs/cgroup/$g/memory.current >/sys/fs/cgroup/$g/memory.reclaim || true; done` // fails for what it cannot take
	}
	in(t, `cd $(mktemp -d); mkfifo held
		sh -c 'x=$0$1; for i in 1 2 3 4 5 6 7 8 9 10 11 12; do x=$x$x; done; : >held; : <held' %s %s &
		: <held; trap ': >held' EXIT; %s`, first, second, want)
	disk, err := os.ReadFile(filepath.Join(cmp.Or(fleetOf.Dir, "/var/lib/tripod-fleet"), "guest/swap"))
	must(t, err)
	if !bytes.Contains(disk, []byte(first+second)) {
		t.Fatal("no process of the host was swapped")
	}
	return disk
}

const burstable = `requests: {memory: 200Mi}`

func TestPodsStayOutOfSwap(t *testing.T) {
	s, secret := newSpace(t), rand.Text()
	s.kubectl("create", "secret", "generic", "s", "--from-literal=word="+secret)
	var pods []*v1.Pod
	classes := map[string]string{"guaranteed": guaranteed, "burstable": burstable, "best-effort": bestEffort}
	for name, resources := range classes {
		s.apply(s.pod(name, resources, "word=$(cat /secret/word); cp /secret/word /memory/; "+hold(30, name), hostNetwork))
	}
	for name := range classes {
		pods = append(pods, s.running(name))
		s.wrote(name)
	}
	if !testing.Short() {
		unguarded(t, "") // the Secret's pages are then those of a noded that is gone
	}
	if bytes.Contains(squeeze(t), []byte(secret)) {
		t.Error("a Secret is on the swap disk")
	}
	if n := numbers(t, "cat %s/memory.swap.current", allPods)[0]; n > 0 {
		t.Errorf("pods have %d bytes in swap", n)
	}
	for _, p := range pods {
		s.unharmed(p)
	}
	if swap := well(t).Status.NodeInfo.Swap; swap == nil || *swap.Capacity < 1000*mib {
		t.Errorf("the Node tells of the swap %v", swap)
	}
}

func TestWithLimitedSwapBurstableContainersHaveTheirPart(t *testing.T) {
	s, n := newSpace(t), well(t)
	unguarded(t, "memorySwap: {swapBehavior: LimitedSwap}")
	s.apply(s.pod("burstable", burstable, hold(300, "burstable"), hostNetwork),
		s.pod("critical", burstable, hold(30, "critical"), hostNetwork, "priorityClassName: system-cluster-critical,"),
		s.pod("guaranteed", guaranteed, hold(30, "guaranteed"), hostNetwork), s.pod("best-effort", bestEffort, hold(30, "best-effort"), hostNetwork),
		// It has more than its limit of memory, and lives by its swap.
		s.pod("spilling", `requests: {memory: 150Mi}, limits: {memory: 160Mi}`, hold(180, "spilling"), hostNetwork))
	s.wrote("burstable", "critical", "guaranteed", "best-effort", "spilling")
	in(t, "systemctl daemon-reload")
	squeeze(t)
	share := func(request int64) uint64 {
		return uint64(float64(request)/float64(n.Status.Capacity.Memory().Value())*float64(*n.Status.NodeInfo.Swap.Capacity)) &^ 4095
	}
	stats := summary(t)
	for name, may := range map[string]uint64{"burstable": share(200 * mib), "spilling": share(150 * mib), "critical": 0, "guaranteed": 0, "best-effort": 0} {
		p := s.running(name)
		swap := s.statsOf(stats, name).Containers[0].Swap
		t.Logf("%s has %d KiB in swap, and may have %d", name, *swap.SwapUsageBytes>>10, may>>10)
		if has := *swap.SwapUsageBytes; has > may || has < may/8 || swap.SwapAvailableBytes == nil || has+*swap.SwapAvailableBytes != may || status(p).RestartCount > 0 {
			t.Errorf("%s: swap %+v, status %v", name, swap, &p.Status)
		}
	}
	p := s.resize("burstable", `{"requests": {"memory": "400Mi"}}`)
	if got := numbers(t, "cat %s/memory.swap.max %s/memory.swap.max", containerGroup(p), podGroup(p)); uint64(got[0]) != share(400*mib) || got[1] != got[0] {
		t.Errorf("with twice the request container and pod may swap %v, want %d", got, share(400*mib))
	}
	in(t, "sed -i /^memorySwap/d /etc/noded/noded.yaml; systemctl restart noded")
	await(t, "without the setting running pods swap no more", func() error {
		_, err := host("in", "sh", "-c", strings.ReplaceAll("grep -x 0 @ || { cat @; false; }", "@", podGroup(p)+"/memory.swap.max"))
		return err
	})
}
