package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
)

func TestFencingStatus_OutputAndExitCode(t *testing.T) {
	for want, c := range map[string]struct {
		status *agentapi.Status
		err    error
	}{
		"192.0.2.2:10261: ok": {&agentapi.Status{Armed: true, MayStart: true, Witnesses: []agentapi.WitnessHealth{{Node: "b", Address: "192.0.2.2:10261"}}}, nil},
		"4 covered by":        {&agentapi.Status{MayStart: true, FencedPods: 4}, nil},
		"has expired":         {&agentapi.Status{Armed: true, Blocked: true}, exitCode(1)},
		"no watchdog":         {&agentapi.Status{MayStart: true, Problems: []string{"no watchdog"}}, exitCode(1)},
		"is not running":      {nil, exitCode(2)},
	} {
		socket := t.TempDir() + "/s"
		if c.status != nil {
			listener, err := net.Listen("unix", socket)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = listener.Close() })
			go func() {
				_ = http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(c.status) }))
			}()
		}
		var out strings.Builder
		cmd := fencingStatusCommand(agentapi.NewClient(socket))
		cmd.SetOut(&out)
		cmd.SetContext(t.Context())
		if err := cmd.RunE(cmd, nil); !errors.Is(err, c.err) || !strings.Contains(out.String(), want) {
			t.Errorf("got %v and %q, want %v and %q", err, out.String(), c.err, want)
		}
	}
}

func TestFencingRelease_NeedsForce(t *testing.T) {
	cmd := fencingReleaseCommand(nil)
	if err := cmd.RunE(cmd, nil); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("got %v, want an error that names --force", err)
	}
}

// During an upgrade, the postrm of 0.2.0 stops the fencing agent unless the new program's help lists it.
func TestFencingCommand_IsListedInTheHelp(t *testing.T) {
	if help := command().UsageString(); !strings.Contains(help, "\n  fencing ") {
		t.Errorf("the help has no line for fencing:\n%s", help)
	}
}

func TestFencingRelease_ChangesNothingUnlessConfirmed(t *testing.T) {
	socket := t.TempDir() + "/s"
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var released atomic.Bool
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		released.CompareAndSwap(false, r.URL.Path != agentapi.StatusRoute.Path)
		fmt.Fprint(w, "{}")
	})}
	go server.Serve(listener)
	defer server.Close()
	for _, c := range []struct {
		flags, typed string
		want         bool
	}{{"", "n\n", false}, {"", "y\n", true}, {"--force --dry-run", "", false}, {"--force", "n\n", true}, {"-y", "", true}} {
		if got := helptest.Run(t, fencingReleaseCommand(agentapi.NewClient(socket)), c.flags, c.typed); released.Swap(false) != c.want {
			t.Errorf("got release %t and %+v, want %+v", !c.want, got, c)
		}
	}
}
