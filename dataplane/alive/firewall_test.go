package alive

import (
	"context"
	"net/netip"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestIsolated_OwnFirewallDropsOutgoingPackets(t *testing.T) {
	prerequisite.Programs(t, "nft")
	nft := func(t *testing.T, commands string) {
		t.Helper()
		if out, err := exec.Command("nft", commands).CombinedOutput(); err != nil {
			t.Fatalf("nft %s: %v: %s", commands, err, out)
		}
	}
	for name, c := range map[string]struct {
		match    string
		isolated bool
	}{"all packets": {"", true}, "only pings": {"ip protocol icmp", false}} {
		t.Run(name, func(t *testing.T) {
			addHost(t, one)
			addHost(t, two)
			w, err := New(Config{Self: one})
			if err != nil {
				t.Fatal(err)
			}
			w.Set(map[string]netip.Addr{"two": two})
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = w.Run(ctx) })
			defer running.Wait()
			defer stop()
			judgedByPings := func() bool {
				w.mu.Lock()
				defer w.mu.Unlock()
				return w.table.hosts[two].everReplied
			}
			poll.Until(t, 30*time.Second, "the other host answers", judgedByPings)

			nft(t, "add table ip test; add chain ip test out { type filter hook output priority 0; }; add rule ip test out ip daddr "+two.String()+" "+c.match+" drop")
			defer nft(t, "delete table ip test")
			if !c.isolated {
				poll.Until(t, 30*time.Second, "a connection shows that the other host is reachable", func() bool { return !judgedByPings() })
			}
			poll.UntilEqual(t, 30*time.Second, "Isolated", c.isolated, w.Isolated)
			if got := w.Silent(); len(got) > 0 {
				t.Errorf("got the silent hosts %q, want none", got)
			}

			nft(t, "flush chain ip test out")
			poll.Until(t, 30*time.Second, "the isolation ends with the rule", func() bool { return judgedByPings() && !w.Isolated() })
		})
	}
}
