package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
)

func TestAwaitPowerRequest_OutcomesAfterAnElection(t *testing.T) {
	for want, progress := range map[string]powerapi.PowerProgress{
		"host4 is off\nerror: <nil>": {ID: "own", Action: "Off", Phase: "Succeeded"},
		"host4 is on\nerror: <nil>":  {ID: "own", Action: "Cycle", Phase: "Succeeded"},
		"error: host4: wrong BMC":    {ID: "own", Phase: "Failed", Message: "wrong BMC"},
		"error: another request":     {ID: "other", Phase: "Succeeded"},
		"error: stopped waiting":     {ID: "own", Phase: "PoweringOff"},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var out strings.Builder
		err := awaitPowerRequest(ctx, &out, "host4", "own", func() (powerapi.PowerStatus, error) {
			if out.Len() == 0 {
				return powerapi.PowerStatus{}, errors.New("no leader")
			}
			cancel()
			return powerapi.PowerStatus{Request: &progress}, nil
		})
		cancel()
		if got := fmt.Sprintf("%serror: %v", &out, err); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNodePowerHelp_ShowsEveryMethod(t *testing.T) {
	help := nodeCommand().Commands()[0].Long
	for _, want := range []string{"redfish: {", "ipmi: {", "wakeOnLAN: {"} {
		if !strings.Contains(help, want) {
			t.Errorf("got %q, want %q in it", help, want)
		}
	}
}

func TestPrintStatus_SwitchedOffNodeIsNotUnreachable(t *testing.T) {
	var out strings.Builder
	err := inspect.PrintStatus(&out, peer.Status{Nodes: []peer.NodeStatus{{Name: "host4", SwitchedOff: true, Unreachable: "no route to host"}}})
	if err != nil || !strings.HasSuffix(out.String(), "SwitchedOff\n") {
		t.Errorf("got %q, %v; want SwitchedOff as the only reason", &out, err)
	}
}

func TestNodePowerStatus_SaysIfFencingCannotRelyOnTheBMC(t *testing.T) {
	for _, c := range []struct {
		answer   string
		wantLine bool
	}{
		{answer: `{"power": "On", "noProofOfOff": "no chassis"}`, wantLine: true},
		{answer: `{"power": "On"}`},
	} {
		daemon := &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, c.answer) })}
		got := daemon.run(t, "node power status host4", "")
		if got.Err != nil || strings.Contains(got.Stdout, "cannot rely on this BMC") != c.wantLine {
			t.Errorf("%s: got %+v, want no error and the line: %t", c.answer, got, c.wantLine)
		}
	}
}
