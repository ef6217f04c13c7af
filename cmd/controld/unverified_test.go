package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestCommands_FailOnAnIncompleteAnswer(t *testing.T) {
	for line, answer := range map[string]string{
		"certificates":         `{"nodesError": "timeout"}`,
		"certificates -o json": `{"nodesError": "timeout"}`,
		"applications":         `{"unanswered": {"host2": "timeout"}}`,
		"applications -o json": `{"unanswered": {"host2": "timeout"}}`,
		"dns":                  `{"unanswered": ["host2"]}`,
		"dns -o json":          `{"unanswered": ["host2"]}`,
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
