package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// fakeDaemon returns an address that greets as Ceph's daemons do, or that refuses connections.
func fakeDaemon(t *testing.T, running bool) netip.AddrPort {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := netip.MustParseAddrPort(listener.Addr().String())
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_, _ = io.WriteString(conn, "ceph v2\n")
			_ = conn.Close()
		}
	}()
	if !running { // The listener keeps the port from other programs.
		return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.2"), address.Port())
	}
	return address
}

func TestProperty_CephIsHealthyOrDownOnlyWithEvidence(t *testing.T) {
	property.Check(t, 500, func(t *rapid.T) {
		o := observation{monitors: monitorStates{}}
		states := rapid.SliceOfN(rapid.SampledFrom([]ceph.Reachability{ceph.Answering, ceph.Silent, ceph.Unreachable}), 1, 5).Draw(t, "monitors")
		for i, state := range states {
			o.monitors[state] = append(o.monitors[state], fmt.Sprint(i))
		}
		o.err = rapid.SampledFrom([]error{nil, context.DeadlineExceeded, &hosttool.ExitError{Code: 1}, errors.New("no JSON")}).Draw(t, "error")
		o.status.Usage.Total = 1 << 40
		warnings, quorum := warningsOf(connection{}, o), len(states)/2+1
		if want := o.err == nil && len(o.monitors[ceph.Answering]) >= quorum; (len(warnings) == 0) != want {
			t.Fatalf("got the warnings %v, want none: %t", warnings, want)
		}
		outage := slices.ContainsFunc(warnings, func(w health.Warning) bool { return w.Code == health.CephUnavailable })
		if want := o.err != nil && len(states)-len(o.monitors[ceph.Unreachable]) < quorum; outage != want {
			t.Fatalf("got the warnings %v, want an outage: %t", warnings, want)
		}
	})
}

func TestWarnings_HaveASubjectForEachCheck(t *testing.T) {
	o := observation{monitors: monitorStates{ceph.Answering: {"a"}}}
	o.status.Usage.Total = 1 << 40
	o.status.Health.Checks = map[string]ceph.HealthCheck{"MON_DOWN": {}, "OSD_DOWN": {}, "PG_AVAILABILITY": {}}
	var got []string
	for _, w := range warningsOf(connection{}, o) {
		got = append(got, w.Subject)
	}
	if want := []string{"MON_DOWN", "OSD_DOWN", "PG_AVAILABILITY"}; !slices.Equal(got, want) {
		t.Errorf("got the subjects %q, want %q", got, want)
	}
}

func TestStatus_ShowsOnlyAVerifiedHealth(t *testing.T) {
	const healthy = `echo '{"health": {"status": "HEALTH_OK"}, "pgmap": {"bytes_total": 1000}}'`
	for name, c := range map[string]struct {
		othersRun, diskRuns     bool
		status                  string
		wantHealth, wantWarning string
	}{
		"healthy":              {othersRun: true, diskRuns: true, status: healthy, wantHealth: "HEALTH_OK"},
		"a disk just stopped":  {othersRun: true, status: healthy, wantHealth: "HEALTH_OK", wantWarning: "the disks [7] have not answered"},
		"the quorum just lost": {status: healthy, wantWarning: "only 1 of its 3 monitors"},
		"no quorum":            {status: "exit 1", wantWarning: "monitors (b, c) do not answer"},
		"a failed command":     {othersRun: true, status: "exit 1", wantWarning: "health is not known"},
		"a refused key":        {othersRun: true, status: fmt.Sprint("exit ", int(syscall.EACCES)), wantWarning: "refuses the cluster's key"},
	} {
		fakeprogram.Install(t, "ceph", `*" status "*) `+c.status+`;;
*"osd dump"*) echo '{"osds": [`+osdJSON(7, 1, fakeDaemon(t, c.diskRuns))+`]}';;
*"osd metadata"*) echo '[]';;
*) echo '{}';;`)
		monitors := map[string]netip.AddrPort{"a": fakeDaemon(t, true), "b": fakeDaemon(t, c.othersRun), "c": fakeDaemon(t, c.othersRun)}
		got, err := newConnectedManager(t, connection{Monitors: monitors}).status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		wantText(t, name, got.Health, c.wantHealth)
		if c.wantHealth != "" {
			wantText(t, name, got.DisksWarning, c.wantWarning)
		}
		wantText(t, name, strings.Join(got.Warnings, "\n"), c.wantWarning)
	}
}

func osdJSON(id, up int, address netip.AddrPort) string {
	return fmt.Sprintf(`{"osd": %d, "up": %d, "public_addrs": {"addrvec": [{"type": "v2", "addr": "%s"}]}}`, id, up, address)
}

func TestEvictionWarnings_NameTheNodeOfAReplicatedVolume(t *testing.T) {
	fakeprogram.Install(t, "ceph", `
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/192.0.2.1:0/1": "", "tripod/clients/w.one.b/192.0.2.2:0/1": ""}';;
*"osd dump"*) echo '{"blocklist": {"192.0.2.1:0/1": "2999-01-02T03:04:05.678901+0100"}}';;
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod.v.one.a"}, {"entity": "client.tripod.w.one.b"}]}';;
*"dump tripod/volumes/v"*) printf %s '{"tripod/volumes/v": "{\"pool\": \"replicated\"}"}';;`)
	if got := (connection{}).evictionWarnings(t.Context()); len(got) != 1 || got[0].Host != "a" || got[0].Subject != "v" {
		t.Errorf("got %+v, want one warning for the volume v on node a", got)
	}
}

func TestDisableBrokenModule_LeavesAWorkingOne(t *testing.T) {
	for _, c := range []struct {
		failed      []string
		wantDisable bool
	}{
		{failed: nil},
		{failed: []string{"influx"}},
		{failed: []string{"influx", "zabbix"}},
		{failed: []string{"restful"}, wantDisable: true},
		{failed: []string{"influx", "restful"}, wantDisable: true},
	} {
		var status ceph.Status
		var details []string
		for i, module := range c.failed {
			var check ceph.HealthCheck
			check.Summary.Message = "Module '" + module + "' has failed dependency: no module"
			details = append(details, fmt.Sprintf(`{"message": %q}`, check.Summary.Message))
			if i > 0 {
				check.Summary.Message = "2 mgr modules have failed dependencies"
			}
			status.Health.Checks = map[string]ceph.HealthCheck{"MGR_MODULE_DEPENDENCY": check}
		}
		health := `{"checks": {"MGR_MODULE_DEPENDENCY": {"detail": [` + strings.Join(details, ",") + `]}}}`
		calls := fakeprogram.Install(t, "ceph", fmt.Sprintf(`*"health detail"*) echo %q;;`, health))
		if err := (ceph.Client{}).DisableBrokenModule(t.Context(), status); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(calls(), "mgr module disable restful"); got != c.wantDisable {
			t.Errorf("the modules %v have failed: got restful disabled: %t, want %t", c.failed, got, c.wantDisable)
		}
	}
}

func TestWarnings_SayThatTheFirstCheckIsOutstanding(t *testing.T) {
	wantText(t, "warnings", strings.Join(health.Messages(newConnectedManager(t, connection{}).warnings()), "\n"), "not known yet")
}

func TestIsolationWarnings_NameTheVolumesThatShareANamespace(t *testing.T) {
	var keys []string
	for volume, namespace := range map[string]string{"source": "source", "old-copy": "source", "new-copy": "new-copy.partial-a", "orphan": "gone"} {
		keys = append(keys, fmt.Sprintf(`"tripod/volumes/%s": %q`, volume, `{"location": {"pool_namespace": "fsvolumens_`+namespace+`"}}`))
	}
	fakeprogram.Install(t, "ceph", `*tripod/exposed*) echo '{}';; *) printf %s '{"tripod/volumes/block": "{}", `+strings.Join(keys, ",")+`}';;`)
	if got := (connection{}).isolationWarnings(t.Context()); len(got) != 2 || got[0].Subject != "old-copy" || got[1].Subject != "source" {
		t.Errorf("got %+v, want warnings for old-copy and source", got)
	}
}

func TestRepairManager_RestartsOnlyAnEvictedOne(t *testing.T) {
	for blocked, want := range map[string]bool{"192.0.2.1:0/4000000000": true, "192.0.2.1:0/7": false} {
		calls := fakeprogram.Install(t, "ceph", `
*"mgr dump"*) echo '{"active_gid": 42, "active_clients": [{"addrvec": [{"addr": "192.0.2.1:0", "nonce": 4000000000}]}]}';;
*"osd dump"*) echo '{"blocklist": {"`+blocked+`": "2999-01-02T03:04:05.678901+0100"}}';;`)
		newConnectedManager(t, connection{}).repairManager(t.Context(), connection{}, ceph.Status{})
		warnings := connection{}.managerWarnings(t.Context())
		if strings.Contains(calls(), "mgr fail 42") != want || (len(warnings) > 0) != want {
			t.Errorf("%s is blocked: got the warnings %v and these calls, want a restart and a warning: %t\n%s", blocked, warnings, want, calls())
		}
	}
}
