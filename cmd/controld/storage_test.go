package main

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

func TestStorage_ExitsWithZeroOnlyIfVerified(t *testing.T) {
	const (
		change  = "storage enable a b c --yes"
		list    = "storage disk list"
		healthy = `{"connected": true, "health": "HEALTH_OK"`
	)
	for _, c := range []struct {
		name, line, response string
		want                 int
	}{
		{name: "a complete change", line: change, response: `{"message": "Installing."} {"done": true}`},
		{name: "a failed node", line: change, response: `{"message": "warning: node d is not ready"} {"done": true}`, want: cli.ExitDegraded},
		{name: "a failed change", line: change, response: `{"message": "warning: x"} {"error": "no quorum"}`, want: cli.ExitFailed},
		{name: "an interrupted change", line: change, response: `{"message": "Installing."}`, want: cli.ExitFailed},
		{name: "a healthy cluster", line: "storage", response: healthy + `}`},
		{name: "an unknown health", line: "storage", response: `{"connected": true, "warnings": ["not known"]}`, want: cli.ExitDegraded},
		{name: "verified disks", line: list, response: healthy + `, "disks": [{"up": true}], "warnings": ["clock skew"]}`},
		{name: "a silent disk", line: list, response: healthy + `, "disks": [{"up": true}], "disksWarning": "silent"}`, want: cli.ExitDegraded},
		{name: "no list of disks", line: list, response: healthy + `, "disksWarning": "no manager"}`, want: cli.ExitFailed},
	} {
		daemon := fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, c.response) })}
		result, got := daemon.run(t, c.line, ""), 0
		if result.Err != nil {
			got = cli.ExitCode(result.Err)
		}
		if got != c.want {
			t.Errorf("%s: got the exit code %d (%v), want %d", c.name, got, result.Err, c.want)
		}
	}
}
