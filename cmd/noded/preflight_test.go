package main

import (
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
)

func TestJoinPreflight_StopsOnlyNewHosts(t *testing.T) {
	for _, c := range []struct {
		ignored          []string
		joined, wantStop bool
	}{{nil, false, true}, {[]string{"kernel"}, false, true}, {[]string{"networks"}, false, false}, {nil, true, false}} {
		report := joinFlags{ignoredChecks: c.ignored}.tolerate(health.Report{health.CheckNetworks.Fail("overlap", "fix")}, c.joined)
		if err := enforcePreflight(report, io.Discard); (err != nil) != c.wantStop {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestPeerArgument_NeverRepeatsAToken(t *testing.T) {
	const token = "tripod1.node.abcdef.secret0123456789"
	for argument, want := range map[string]string{"192.0.2.11": "192.0.2.11:6443", token + "@192.0.2.11:7": "192.0.2.11:7", token: "", token + "@": ""} {
		got, err := peerArgument(argument)
		if got != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %q and %v, want %q", argument, got, err, want)
		}
	}
}

func TestJoin_OnlyWarnsOfPressureAndReachabilityIfJoinedOrIgnored(t *testing.T) {
	status := daemon.Status{Pressures: []string{"DiskPressure"}, Reachability: &daemon.Reachability{Address: "192.0.2.14:10250"}}
	for _, c := range []struct {
		ignored          []string
		joined, wantStop bool
	}{{nil, false, true}, {[]string{"disk-space", "reachability"}, false, false}, {nil, true, false}} {
		f := joinFlags{ignoredChecks: c.ignored}
		if problem, pressure := f.blockingProblem(status, c.joined), f.toleratedPressure(c.joined); (problem != "") != c.wantStop || (len(pressure) == 0) != c.wantStop {
			t.Errorf("%+v: got the problem %q and the tolerated pressure %v", c, problem, pressure)
		}
	}
	if got := toleratedProblems(status).With(health.StatusWarning); len(got) != 2 {
		t.Errorf("got %v, want two warnings", got)
	}
}
