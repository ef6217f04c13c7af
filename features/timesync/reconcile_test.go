package timesync

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	siteServerUp   = "^,*,198.51.100.1,2,6,377,1,0,0,0\n"
	siteServerDown = "^,?,198.51.100.1,0,6,0,1,0,0,0\n"
	peerSelected   = "^,*,192.0.2.12,12,6,377,1,0,0,0\n"
	peerDown       = "^,?,192.0.2.12,0,6,0,1,0,0,0\n"
)

var discard = slog.New(slog.DiscardHandler)

// fakeHost has its files in a temporary directory, and runs no programs.
type fakeHost struct {
	Host
	t        *testing.T
	now      time.Duration
	output   map[string]string // by command or program
	failing  string            // commands that contain this text fail
	exitCode int               // of a failing command; by default that of an inactive unit
	commands string
}

func newFakeHost(t *testing.T) *fakeHost {
	f := &fakeHost{t: t, now: time.Minute, output: map[string]string{}}
	f.Host = Host{root: t.TempDir(), uptime: func() time.Duration { return f.now }, synchronized: func() bool { return false }}
	f.run = func(_ context.Context, program string, args ...string) (string, error) {
		command := program + " " + strings.Join(args, " ")
		if f.commands += command + "\n"; f.failing != "" && strings.Contains(command, f.failing) {
			return "", &hosttool.ExitError{Name: program, Code: cmp.Or(f.exitCode, 3)}
		}
		return cmp.Or(f.output[command], f.output[program]), nil
	}
	f.put("/run/systemd/system/unit", "")
	f.put("/run/controld/admin.sock", "")
	f.put(bootIDFile, "first")
	return f
}

func newChronyHost(t *testing.T) *fakeHost {
	f := newFakeHost(t)
	f.put(chronyProgram, "")
	f.put("/etc/chrony/chrony.conf", "confdir /etc/chrony/conf.d\n")
	return f
}

func (f *fakeHost) put(path, content string) { must(f.t, f.write(path, content, 0o644)) }

func (f *fakeHost) startProcess(name, capabilities string) {
	f.put("/proc/7/comm", name+"\n")
	f.put("/proc/7/status", "CapPrm:\t"+capabilities+"\n")
}

func (f *fakeHost) expect(s *timeapi.Settings, sources string, mode Mode, restart bool) {
	f.t.Helper()
	f.commands, f.output["chronyc"] = "", sources
	must(f.t, f.Reconcile(f.t.Context(), s, discard))
	if got := f.readStatus().Mode; got != mode || f.exists(sourcesFile) != (mode == FollowsPeers) || strings.Contains(f.commands, "try-restart") != restart {
		f.t.Fatalf("got the mode %q after these commands, want %q with restart=%v:\n%s", got, mode, restart, f.commands)
	}
}

func TestReconcile_FollowsPeersOnlyWhileOwnSourceIsLost(t *testing.T) {
	f, s := newChronyHost(t), nodeSettings(t, testSecrets...)
	f.expect(s, siteServerUp, OwnSource, false)
	f.put(bootIDFile, "second")
	f.expect(s, "", OwnSource, false) // The server's name is not resolved yet.
	f.now += gracePeriod
	f.expect(s, siteServerDown, FollowsPeers, true)
	f.expect(s, siteServerDown+peerSelected, FollowsPeers, false)
	f.expect(s, siteServerUp+peerSelected, OwnSource, true)
}

func TestReconcile_FollowsPeersWhileChronyRefusesTheOwnSource(t *testing.T) {
	for _, state := range []string{"?", "-", "x", "~"} {
		f, s, refused := newChronyHost(t), nodeSettings(t, testSecrets...), strings.Replace(siteServerUp, "*", state, 1)
		for _, retry := range []func(){func() { f.now += refusalPeriod }, func() { f.put("/etc/chrony/conf.d/site.conf", "maxdistance 16") }} {
			f.expect(s, refused, OwnSource, false)
			f.now += gracePeriod
			f.expect(s, refused, FollowsPeers, true)
			f.now += gracePeriod
			f.expect(s, siteServerUp+peerSelected, FollowsPeers, false) // The peers can satisfy the need for an NTS source.
			if got := f.Warnings("noded", "a"); len(got) != 1 || got[0].Code != health.TimeSourceRefused {
				t.Errorf("state %s: got %v, want a warning about the source", state, got)
			}
			retry()
			f.expect(s, refused+peerSelected, OwnSource, true)
		}
		f.now += gracePeriod
		f.expect(s, siteServerUp, OwnSource, false)
	}
}

func TestReconcile_OrphanServesAtOnceInEveryVersion(t *testing.T) {
	for version, want := range map[string]bool{"4.3": false, "4.6.1": false, "4.7": true, "4.10": true, "5.0": true} {
		f, s := newChronyHost(t), peerSettings(t)
		f.output["chronyc -v"] = "chronyc (chrony) version " + version + " (+READLINE)\n"
		f.expect(s, "", FollowsPeers, true)
		f.expect(s, "^,*,192.0.2.12,11,2,7,1,0.00001,0,0\n", FollowsPeers, false)
		for _, text := range []string{f.read(configFile), f.commands} {
			if strings.Contains(text, "orphan distance 0 waitunsynced 0\n") != want {
				t.Errorf("%s: got %q, want waitunsynced=%t", version, text, want)
			}
		}
	}
}

func TestReconcile_UnknownUnitStateDoesNotSkipTheRestart(t *testing.T) {
	f, s := newChronyHost(t), peerSettings(t)
	f.failing, f.exitCode = "is-active", 1
	must(t, f.Reconcile(t.Context(), s, discard))
	f.failing = ""
	f.expect(s, siteServerUp, OwnSource, true)
}

func TestReconcile_ReportsAnotherDaemonWithoutASource(t *testing.T) {
	f := newFakeHost(t)
	f.startProcess("ntpd", "0000000002000000")
	for synchronized, want := range map[bool]health.Code{false: health.TimeNoSource, true: ""} {
		f.synchronized = func() bool { return synchronized }
		f.expect(nodeSettings(t, testSecrets...), "", External, false)
		if got := f.readStatus().Code; got != want {
			t.Errorf("synchronized=%t: got %q, want %q", synchronized, got, want)
		}
	}
}

func TestAccessRules_InAnIncludedFile(t *testing.T) {
	f := newChronyHost(t)
	f.put("/etc/chrony/conf.d/site.conf", "include /etc/chrony/clients")
	f.put("/etc/chrony/clients", "Allow 192.0.2.0/24")
	if !f.hasAccessRules() {
		t.Error("got no access rules, want the included one")
	}
}

func TestReconcile_KeepsOtherSources(t *testing.T) {
	s := nodeSettings(t, testSecrets...)
	newChronyHost(t).expect(s, "#,*,PHC0,0,2,377,1,0,0,0\n", OwnSource, false)
	newChronyHost(t).expect(s, localReferenceID+",,8,0,0,0,0,0,0,0,0,0,0,Normal\n", OwnSource, false)
	f := newChronyHost(t)
	f.startProcess("phc2sys", "0000000002000000")
	f.expect(s, "", External, false)
	f.startProcess("phc2sys", "00000000a80425fb") // An ordinary pod.
	f.expect(s, "", FollowsPeers, true)
}

func TestReconcile_RepeatsAFailedRestart(t *testing.T) {
	f, s := newChronyHost(t), peerSettings(t)
	f.failing = "daemon-reload"
	f.expect(s, "", FollowsPeers, false)
	f.failing = ""
	f.expect(s, "", FollowsPeers, true)
}

func TestReconcile_NodedLeavesAPeerToControld(t *testing.T) {
	f := newChronyHost(t)
	f.put("/lib/systemd/system/controld-time.service", "")
	f.put("/var/lib/controld/peer.json", "")
	f.expect(peerSettings(t), "", FollowsPeers, true)
	f.expect(nodeSettings(t, testSecrets...), "", FollowsPeers, false)
	for _, daemon := range []string{"noded", "controld"} {
		must(t, f.Reset(t.Context(), daemon))
		if got, want := f.exists(keyFile), daemon == "noded"; got != want {
			t.Errorf("after the reset of %s: got key exists=%v, want %v", daemon, got, want)
		}
	}
}

func TestReconcile_KeepsTheOperatorsAccessRules(t *testing.T) {
	f := newChronyHost(t)
	for _, rule := range []string{"#allow 192.0.2.0/24", "allow 192.0.2.0/24"} {
		f.put("/etc/chrony/conf.d/site.conf", rule)
		f.expect(peerSettings(t), siteServerUp, OwnSource, true)
		if got, want := strings.Contains(f.read(configFile), "allow 192.0.0.0/16\nallow 2001:db8::/48\n"), rule[0] == '#'; got != want {
			t.Errorf("with %q: got serves the peers' networks=%v, want %v", rule, got, want)
		}
	}
}

func TestReconcile_StartsChronyWithoutARejectedConfiguration(t *testing.T) {
	f := newChronyHost(t)
	f.failing = "try-restart"
	f.expect(peerSettings(t), siteServerUp, OwnSource, true)
	if f.exists(configFile) || !strings.Contains(f.commands, "systemctl restart") || f.readStatus().Code != health.TimeSetupFailed {
		t.Errorf("got %+v after these commands, want a restart without the file, and a problem:\n%s", f.readStatus(), f.commands)
	}
}

func TestReconcile_ConfirmsOnlyAPeerThatAgreesWithAnother(t *testing.T) {
	f, s := newChronyHost(t), peerSettings(t)
	f.expect(s, "", FollowsPeers, true)
	for sources, want := range map[string]bool{peerDown: false, "^,?,192.0.2.12,11,2,1,1,-7200.1,0,0\n": false, "^,*,192.0.2.12,11,2,7,1,0.00001,0,0\n": true} {
		f.expect(s, sources, FollowsPeers, false)
		if got := strings.Contains(f.commands, confirmCommand); got != want {
			t.Errorf("%q: got confirmed=%v, want %v", sources, got, want)
		}
	}
}

func TestWarnings_ReportOnlyLastingProblems(t *testing.T) {
	f, s := newChronyHost(t), nodeSettings(t, testSecrets...)
	f.expect(s, "", FollowsPeers, true)
	for i, step := range []struct {
		sources, failing string
		want             health.Code
	}{
		{peerDown, "", health.TimeNoSource}, {peerSelected, "", ""}, {peerDown, "", ""}, {peerDown, "", health.TimeNotSynchronized},
		{"", "is-active", ""}, {"", "is-active", health.TimeSetupFailed}, {peerSelected, "", ""},
	} {
		f.now, f.failing = f.now+gracePeriod, step.failing
		f.expect(s, step.sources, FollowsPeers, false)
		var got health.Code
		for _, w := range f.Warnings("noded", "a") {
			got = w.Code
		}
		if got != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

func TestServeRequest_RefusesBadInput(t *testing.T) {
	for name, prepare := range map[string]func(*fakeHost){
		"directive in an address": func(f *fakeHost) { f.put(requestFile, `{"cas":["AA=="],"peers":["fe80::1%a\nuser root"]}`) },
		"not JSON":                func(f *fakeHost) { f.put(requestFile, "text") },
		"link": func(f *fakeHost) {
			f.put("/other", `{"cas":["AA=="]}`)
			must(t, os.Symlink(f.root+"/other", f.root+requestFile))
		},
	} {
		f := newChronyHost(t)
		prepare(f)
		if err := f.ServeRequest(t.Context(), discard); err == nil || f.exists(requestFile) || f.exists(configFile) {
			t.Errorf("%s: got %v, want an error, the request removed and chrony unchanged", name, err)
		}
	}
}
