//go:build cluster

package e2e

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// hasConfirmedClock checks for the stratum of confirmCommand in features/timesync.
const hasConfirmedClock = `test $(chronyc -c tracking | cut -d, -f3) = 13`

const noTimeConfig = `for f in /etc/chrony/conf.d/tripod.conf /etc/chrony/tripod/* /etc/systemd/system/chrony.service.d/tripod.conf; do ! ls $f || exit 1; done`

func installChrony(t *testing.T, on ...int) {
	t.Helper()
	t.Cleanup(func() {
		for _, i := range on {
			if t.Failed() {
				out, _ := tryIn(i, "journalctl -n 40 -u chrony -u controld-time; chronyc -n -m tracking sources authdata; cat /var/lib/tripod-time/status.json")
				t.Logf("host %d:\n%s", i, out)
			}
		}
		runOnHosts(t, "rm -f /etc/tripod/time-sync.disabled /etc/chrony/*/site.*"+fleet.PurgeChronyScript, on...)
	})
	runOnHosts(t, fleet.InstallChronyScript, on...)
}

func awaitTimeScript(t *testing.T, host int, what, script string) {
	t.Helper()
	eventually(t, 4*time.Minute, fmt.Sprintf("host %d %s", host, what), func() error {
		_, err := tryIn(host, script)
		return err
	})
}

// awaitTimeReference waits until all peers but one follow that one over NTS, and returns it.
func awaitTimeReference(t *testing.T, peers ...int) (reference int) {
	t.Helper()
	eventually(t, 4*time.Minute, "the peers agree on a reference", func() error {
		followers := map[string]int{}
		for _, i := range peers {
			if out, err := tryIn(i, `s=$(chronyc -n -c sources | awk -F, '$2 == "*" { print $3 }'); chronyc -n -c authdata | grep -q "^$s,NTS,"; echo $s`); err == nil {
				followers[strings.TrimSpace(out)]++
			}
		}
		for _, reference = range peers {
			if followers[cluster.Addr(reference)] == len(peers)-1 {
				return nil
			}
		}
		return fmt.Errorf("got the followers %v", followers)
	})
	return reference
}

func TestTimeSync_PeersAgree(t *testing.T) {
	installChrony(t, 1, 2, 3)
	awaitTimeReference(t, 1, 2, 3)
	awaitTimeScript(t, 2, "has a confirmed clock", hasConfirmedClock)
	if got := in(t, 1, "stat -c '%U:%G %a' /etc/chrony/tripod/server.key"); got != "root:_chrony 640\n" {
		t.Errorf("the key has the owner and mode %q, want root:_chrony 640", got)
	}
}

func TestTimeSync_HostLifecycle(t *testing.T) {
	bootSpare(t)
	installChrony(t, 1, 2, 3, spare)
	name, address := cluster.Host(spare), cluster.Addr(spare)
	t.Cleanup(func() {
		_, _ = tryIn(1, "controld member remove "+name) // It is a member only if the test has failed.
		in(t, spare, "controld reset --yes; noded reset --yes")
		kubectl(t, "delete", "node", name, "--ignore-not-found")
		whole(t)
	})

	t.Log("a node follows the peers, and gets no key")
	in(t, spare, "noded join --set-clock "+token(t, "node"))
	const followsAsNode = `test ! -e /etc/chrony/tripod/server.key; chronyc -n sources | grep '^^\*'; test $(chronyc -c authdata | grep -c ,NTS,) = 3`
	awaitTimeScript(t, spare, "follows the peers", followsAsNode)

	t.Log("another peer replaces a failed reference, which takes the others' time when it returns")
	for i := 1; i <= hosts; i++ {
		awaitTimeScript(t, i, "has a confirmed clock", hasConfirmedClock)
	}
	reference := awaitTimeReference(t, 1, 2, 3)
	t.Cleanup(func() { in(t, reference, "systemctl start controld-time.path") })
	in(t, reference, "systemctl stop chrony controld-time.path")
	awaitTimeReference(t, reference%hosts+1, (reference+1)%hosts+1)
	in(t, reference, "systemctl start chrony")
	awaitTimeScript(t, reference, "measured its offset before it served", `journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID chrony) | grep 'System clock wrong by'`)
	awaitTimeScript(t, reference, "follows the others until its clock is confirmed", `chronyc -n sources | grep '^^\*'`)
	in(t, reference, "systemctl start controld-time.path")

	t.Log("the sources follow the membership without a restart")
	const chronyPID = "systemctl show -P MainPID chrony"
	before := in(t, 2, chronyPID)
	in(t, spare, "controld join --set-clock "+token(t, "peer"))
	awaitTimeScript(t, 2, "reaches the new peer", `chronyc -n -c sources | awk -F, '$6 != 0' | grep -F ,`+address+",")
	in(t, 1, "controld member remove "+name)
	awaitTimeScript(t, 2, "drops the removed peer", "test $(chronyc -c sources | wc -l) = 2")
	if after := in(t, 2, chronyPID); after != before {
		t.Errorf("chronyd has the PID %s, want %s", after, before)
	}
	in(t, spare, "controld reset --yes")
	awaitTimeScript(t, spare, "follows the peers as a node again", followsAsNode)
	in(t, spare, "noded reset --yes; test ! -e /var/lib/tripod-time; test $(chronyc -c sources | wc -l) = 0; "+noTimeConfig)

	t.Log("a peer keeps a source of its own, which is two hours off, and the others follow that peer")
	runOnHosts(t, "chronyc makestep 1 0", 1, 2) // With -x, chronyd cannot step, so it has to track the offset instead.
	in(t, spare, `printf 'allow\nlocal stratum 3\n' >/etc/chrony/conf.d/site.conf; systemctl restart chrony`)
	in(t, 3, "echo server "+address+" iburst minpoll 2 offset 7200 >/etc/chrony/sources.d/site.sources; chronyc reload sources")
	for i := 1; i <= hosts; i++ {
		eventually(t, 4*time.Minute, fmt.Sprintf("host %d has the source's time", i), func() error {
			out, err := tryIn(i, "chronyc -c tracking | cut -d, -f5")
			if offset, _ := strconv.ParseFloat(strings.TrimSpace(out), 64); math.Abs(math.Abs(offset)-7200) > 1 {
				return fmt.Errorf("got the offset %q (%v), want 7200 s", out, err)
			}
			return nil
		})
	}

	t.Log("the opt-out removes only Tripod's configuration")
	in(t, 3, "mkdir -p /etc/tripod; touch /etc/tripod/time-sync.disabled")
	awaitTimeScript(t, 3, "stops serving", noTimeConfig+`; test -z "$(ss -Hlnt sport = :4460)"; chronyc -n sources | grep -F `+address)
}
