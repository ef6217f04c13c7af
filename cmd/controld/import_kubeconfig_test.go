package main

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestConnectToOldCluster_NamesTheFaultOfAKubeconfig(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if _, err := io.WriteString(w, "{}"); err != nil {
			t.Error(err)
		}
	}))
	defer old.Close()
	other := httptest.NewUnstartedServer(http.NotFoundHandler())
	other.Config.ErrorLog = log.New(io.Discard, "", 0)
	other.StartTLS()
	defer other.Close()

	entries := `
clusters:
- {name: old, cluster: {server: "` + old.URL + `"}}
- {name: loopback, cluster: {server: "` + other.URL + `"}}
- {name: omitted, cluster: {server: "` + other.URL + `", certificate-authority-data: DATA+OMITTED}}
- {name: empty, cluster: {}}
users:
- {name: redacted, user: {token: REDACTED}}
`
	const two = "contexts: [{name: a, context: {cluster: old}}, {name: b, context: {cluster: gone}}]\n"
	only := func(context string) string { return "contexts: [{name: a, context: " + context + "}]" }
	for _, c := range []struct{ name, contexts, flag, wantError string }{
		{name: "the only context", contexts: only("{cluster: old}")},
		{name: "the current context", contexts: two + "current-context: a"},
		{name: "the flag overrides the current context", contexts: two + "current-context: b", flag: "a"},
		{name: "no context", wantError: "it has no context"},
		{name: "no current context", contexts: two, wantError: "add --context with one of a, b"},
		{name: "unknown context", contexts: two, flag: "c", wantError: `no context "c"`},
		{name: "unknown cluster", contexts: two + "current-context: b", wantError: `the cluster "gone", which the file lacks`},
		{name: "unknown user", contexts: only("{cluster: old, user: gone}"), wantError: `the user "gone", which the file lacks`},
		{name: "no server", contexts: only("{cluster: empty}"), wantError: "has no server"},
		{name: "omitted data", contexts: only("{cluster: omitted}"), wantError: "--raw"},
		{name: "redacted token", contexts: only("{cluster: old, user: redacted}"), wantError: "--raw"},
		{name: "another server on this host", contexts: only("{cluster: loopback}"), wantError: "is this host"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "old.yaml")
			if err := os.WriteFile(path, []byte("apiVersion: v1\nkind: Config"+entries+c.contexts), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := connectToOldCluster(path, c.flag)
			if (err == nil) != (c.wantError == "") || err != nil && !strings.Contains(err.Error(), c.wantError) {
				t.Errorf("got %v, want the error %q", err, c.wantError)
			}
		})
	}
}
