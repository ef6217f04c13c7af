//go:build cluster

package e2e

import (
	"context"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// standbyHost is the host whose noded these tests stop.
const standbyHost = 2

// awaitAttachment ends when noded has attached to the standby.
const awaitAttachment = `timeout 120 sh -c 'until [ "$(systemctl show -P StatusText noded-standby)" = "noded is running" ]; do sleep 0.1; done'`

const killNoded = "systemctl kill -s KILL --kill-whom=main noded\n"

// awaitNextNoded ends when systemd has restarted a noded that was killed once since its last manual start.
const awaitNextNoded = `timeout 120 sh -c 'until [ $(systemctl show -P NRestarts noded) -gt 0 ] && systemctl is-active -q noded; do sleep 0.1; done'`

// TestStandby_FirewallReloadKeepsPolicies loads Debian's /etc/nftables.conf, which flushes the rule set, in each state of
// noded. No denied connection may succeed.
func TestStandby_FirewallReloadKeepsPolicies(t *testing.T) {
	whole(t)
	w := newPolicyFixture(t)
	server := serverAddresses(w.web[standbyHost-1])[:1]
	dialFromOtherHost := func(timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		conn, err := dialFrom(cluster.Host(1))(ctx, "tcp", server[0])
		if err != nil {
			return err
		}
		return conn.Close()
	}
	eventually(t, time.Minute, "another host connects without a policy", func() error { return dialFromOtherHost(5 * time.Second) })
	w.restrictIngress()
	w.startScriptLoopInPods(w.deniedClients, probeScript("0.2", server))

	in(t, standbyHost, "grep -x 'flush ruleset' /etc/nftables.conf; cp -p /etc/nftables.conf /run/nftables.conf.stock")
	t.Cleanup(func() {
		in(t, standbyHost, "mv /run/nftables.conf.stock /etc/nftables.conf; systemctl stop nftables; nft flush ruleset; systemctl restart noded")
		whole(t)
	})
	const reload = "nft -f /etc/nftables.conf\n"
	const saveAndReload = `{ echo flush ruleset; nft list ruleset | sed -En '/^table (ip tripod_policy|bridge tripod_source) /,/^}/p'; } >/etc/nftables.conf
		timeout 60 sh -c 'until nft -f /etc/nftables.conf 2>/dev/null; do sleep 0.5; done'
		cp /run/nftables.conf.stock /etc/nftables.conf
		timeout 60 sh -c 'while nft list tables | grep -q "_2$"; do sleep 0.5; done'`
	const saveAndRestart = `nft add table inet own; nft list ruleset >/etc/nftables.conf
		systemctl restart nftables || true
		nft list table inet own
		cp /run/nftables.conf.stock /etc/nftables.conf; systemctl restart nftables`
	for _, step := range []struct {
		name, script string
		protected    bool
	}{
		{"noded runs", reload, true},
		{"noded restarts", "systemctl restart noded & for i in $(seq 20); do " + reload + "sleep 0.1; done; wait $!", true},
		{"noded has crashed", killNoded + reload + awaitNextNoded, true},
		{"the firewall was saved with noded's tables", saveAndReload, true},
		{"noded is stopped", "systemctl stop noded; " + reload, true},
		{"the firewall was saved and restarted", saveAndRestart, true},
		{"the standby has restarted", "systemctl restart noded-standby; " + reload, true},
		{"both units are stopped", "systemctl stop noded-standby", false},
	} {
		in(t, standbyHost, step.script)
		if dialFromOtherHost(time.Second) == nil {
			t.Errorf("%s: another host connects to the isolated pod, want a timeout", step.name)
		}
		rules := in(t, standbyHost, "nft list ruleset")
		for _, table := range []string{"ip tripod_policy", "bridge tripod_source"} {
			// The name has a number while a new noded replaces the table.
			copies := regexp.MustCompile(`table `+table+`(?:_\d+)? \{.*\n(\s*flags owner)?`).FindAllStringSubmatch(rules, -1)
			if len(copies) == 0 {
				t.Errorf("%s: the table %s is gone, want it kept", step.name, table)
			}
			for _, match := range copies {
				if got := match[1] != ""; got != step.protected {
					t.Errorf("%s: got protected=%v for the table %s, want %v", step.name, got, table, step.protected)
				}
			}
		}
	}
	in(t, standbyHost, "systemctl start noded")
	whole(t)
	w.waitForReachability("allowed clients connect", w.allowedClients, true, w.targetAddresses)
	w.wantNoViolations(w.deniedClients)
}

// TestStandby_AnswersNames sends queries without retries while noded and the standby stop, crash and are upgraded.
func TestStandby_AnswersNames(t *testing.T) {
	whole(t)
	ns := namespace(t)
	in(t, standbyHost, awaitAttachment)
	t.Cleanup(func() {
		in(t, standbyHost, "systemctl start noded")
		whole(t)
	})
	ctx, stop := context.WithCancel(t.Context())
	var inFlight sync.Mutex
	var queries sync.WaitGroup
	defer queries.Wait()
	defer stop()
	queries.Go(func() {
		answered := 0
		for ; delay.Sleep(ctx, 10*time.Millisecond); answered++ {
			inFlight.Lock()
			err := resolve(cluster.Host(standbyHost), "kubernetes.default.svc.cluster.local.")
			inFlight.Unlock()
			if err != nil {
				t.Errorf("query %d: %v", answered+1, err)
				return
			}
		}
		t.Logf("%d queries were answered", answered)
	})

	in(t, standbyHost, "systemctl stop noded")
	manifest(t, ns, "apiVersion: v1\nkind: Service\nmetadata: {name: late}\nspec: {ports: [{port: 80}]}\n")
	resolveLate := func() error { return resolve(cluster.Host(standbyHost), "late."+ns+".svc.cluster.local.") }
	eventually(t, time.Minute, "a Service that is newer than the stop of noded has a name", resolveLate)
	for _, script := range []string{
		"systemctl restart noded-standby",
		"systemctl start noded; " + awaitAttachment,
		killNoded,
		awaitNextNoded + "; " + awaitAttachment,
		"DEBIAN_FRONTEND=noninteractive apt-get install --reinstall -y -qq noded; " + awaitAttachment,
	} {
		t.Log(script)
		func() {
			if script == killNoded { // A killed process cannot answer a query that it has already read.
				inFlight.Lock()
				defer inFlight.Unlock()
			}
			in(t, standbyHost, script)
		}()
		if err := resolveLate(); err != nil {
			t.Errorf("after %q: %v", script, err)
		}
	}
	in(t, standbyHost, `pid=$(systemctl show -P MainPID noded-standby)
		test /proc/$pid/exe -ef /usr/bin/noded
		test $(stat -c %U /proc/$pid) = noded-standby
		grep -qE '^CapBnd:\s+0+$' /proc/$pid/status`)
}
