package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func TestAwaitFencing_WaitsOnlyWhileItCanHelp(t *testing.T) {
	type nodes = []fencingapi.FencingNode
	armed := fencingapi.FencingNode{Ready: true, State: fencingapi.FencingArmed}
	for name, c := range map[string]struct {
		nodes               nodes
		wantWait, wantError bool
	}{
		"armed":             {nodes{armed, {State: fencingapi.FencingSuspended}}, false, false},
		"witnesses change":  {nodes{armed, {Ready: true, State: fencingapi.FencingArmed, WitnessesChanging: true}}, true, false},
		"old lease time":    {nodes{armed, {Name: "the cause", Ready: true, State: fencingapi.FencingArmed, LeaseTimeChanging: true}}, true, true},
		"a node cannot arm": {nodes{armed, {Ready: true, State: fencingapi.FencingUnarmed, Reason: "the cause"}}, true, true},
		"a node is down":    {nodes{armed, {State: fencingapi.FencingUnarmed, Reason: "the cause"}}, false, true},
		"a node is joining": {nodes{armed, {Joining: true, State: fencingapi.FencingUnarmed, Reason: "the cause"}}, true, true},
		"a single node":     {nodes{{Ready: true, State: fencingapi.FencingUnarmed, Lease: "id", Reason: "the cause"}}, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitFencing(t.Context(), io.Discard, func(context.Context) (fencingapi.FencingStatus, error) {
				return fencingapi.FencingStatus{Enabled: true, Nodes: c.nodes}, nil
			}, true, time.Minute)
			if waited := time.Since(start) > 0; waited != c.wantWait || (err != nil) != c.wantError {
				t.Errorf("%s: got %v after %v, want %+v", name, err, time.Since(start), c)
			}
			if err != nil && (exitCode(err) != cli.ExitDegraded || !strings.Contains(err.Error(), "the cause")) {
				t.Errorf("%s: got %q with exit code %d, want the cause and exit code 2", name, err, exitCode(err))
			}
		})
	}
}

func TestWarnAboutFewVoters_BelowThree(t *testing.T) {
	for voters, want := range map[int]bool{1: true, 2: true, 3: false} {
		var out strings.Builder
		warnAboutFewVoters(t.Context(), &out, func(context.Context) (peer.Status, error) {
			return peer.Status{Peers: append(slices.Repeat([]peer.PeerStatus{{Voter: true}}, voters), peer.PeerStatus{})}, nil
		})
		if (out.Len() > 0) != want {
			t.Errorf("%d voters: got %q, want a warning: %t", voters, &out, want)
		}
	}
}

func TestExplainUnarmedNodes_WithoutWarnings(t *testing.T) {
	var out strings.Builder
	explainUnarmedNodes(&out, fencingapi.FencingStatus{Nodes: []fencingapi.FencingNode{
		{Name: "a", State: fencingapi.FencingUnarmed, Ready: true}, {Name: "b", State: fencingapi.FencingUnarmed}, {Name: "c", State: fencingapi.FencingArmed},
	}})
	if got := out.String(); !strings.Contains(got, "a has just become Ready") || !strings.Contains(got, "why node b") || strings.Contains(got, "Node c") {
		t.Errorf("got %q, want notes on a and b only", got)
	}
}

func TestAwaitFencing_PrintsAdviceAndPause(t *testing.T) {
	var out strings.Builder
	err := awaitFencing(t.Context(), &out, func(context.Context) (fencingapi.FencingStatus, error) {
		return fencingapi.FencingStatus{Enabled: true, Paused: true, LeaseSeconds: 40, Advice: []string{"a slow bond"}}, nil
	}, true, time.Minute)
	for _, want := range []string{"lease time is 40s", "paused", "warning: a slow bond"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %q and %v, want %q", &out, err, want)
		}
	}
}

func TestAwaitFenced_SucceedsOnlyWithTheProof(t *testing.T) {
	for final, wantError := range map[fencingapi.FencingState]bool{fencingapi.FencingFenced: false, fencingapi.FencingUnproven: true, fencingapi.FencingArmed: true} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := awaitFenced(t.Context(), io.Discard, func(context.Context) (fencingapi.FencingStatus, error) {
				state := final
				if time.Since(start) < 10*time.Second {
					state = fencingapi.FencingRevoked
				}
				return fencingapi.FencingStatus{Nodes: []fencingapi.FencingNode{{Name: "a", State: state}}}, nil
			}, "a", time.Minute)
			if (err != nil) != wantError || time.Since(start) < 10*time.Second {
				t.Errorf("%s: got %v after %v, want an error: %t", final, err, time.Since(start), wantError)
			}
		})
	}
}
