package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
)

func TestCommands_FailOnAnIncompleteAnswer(t *testing.T) {
	for line, answer := range map[string]string{
		"certificates":         `{"nodesError": "timeout"}`,
		"certificates -o json": `{"nodesError": "timeout"}`,
		"applications":         `{"unanswered": {"host2": "timeout"}}`,
		"applications -o json": `{"unanswered": {"host2": "timeout"}}`,
		"dns":                  `{"unanswered": ["host2"]}`,
		"dns -o json":          `{"unanswered": ["host2"]}`,
		"supply":               `{"peers": [{"name": "host2", "error": "timeout"}]}`,
		"supply list -o json":  `{"usersError": "timeout"}`,
		"supply keys":          `{"error": "not caught up"}`,
		"member list":          `{"waiting": "the store to open"}`,
		"member list -o json":  `{"waiting": "the store to open"}`,
	} {
		daemon := &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) })}
		if got := daemon.run(t, line, ""); got.Err == nil {
			t.Errorf("%s: got %+v, want an error", line, got)
		}
	}
}

func TestCancelFlags_AskOnlyOnATerminal(t *testing.T) {
	for _, line := range []string{"poweroff --cancel", "readdress --cancel", "certificates csr --cancel"} {
		for _, test := range []struct {
			flags, typed          string
			wantAsked, wantChange bool
		}{
			{typed: "n\n", wantAsked: true},
			{typed: "y\n", wantAsked: true, wantChange: true},
			{flags: "--yes", typed: "n\n", wantChange: true},
			{flags: "--dry-run", typed: "y\n"},
			{wantChange: true},
		} {
			if test.flags == "--dry-run" && strings.HasPrefix(line, "certificates") {
				continue // This command writes a file, and has no dry run.
			}
			daemon := &fakeDaemon{}
			got := daemon.run(t, line+" "+test.flags, test.typed)
			if daemon.changed.Load() != test.wantChange || got.Asked() != test.wantAsked || test.flags == "--dry-run" && got.Err != nil {
				t.Errorf("%s: got change %t and %+v, want %+v", line, daemon.changed.Load(), got, test)
			}
		}
	}
}

func TestStoreRevocation_FailsIfTheClusterLacksIt(t *testing.T) {
	for status, want := range map[int]int{http.StatusOK: 0, http.StatusServiceUnavailable: cli.ExitDegraded} {
		program := root()
		remove, _, err := program.Find([]string{"supply", "keys", "remove"})
		if err != nil {
			t.Fatal(err)
		}
		// The first step of the command would change this host's keys.
		remove.RunE = func(c *cobra.Command, _ []string) error {
			return storeRevocation(c, &flags{config: "config"}, signingkeys.Key{})
		}
		daemon := &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "null")
		})}
		if got := daemon.runProgram(t, program, "supply keys remove site", ""); exitCodeOf(got.Err) != want {
			t.Errorf("status %d: got %+v, want the exit code %d", status, got, want)
		}
	}
}
