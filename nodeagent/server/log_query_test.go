package server

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
)

// fakeJournalctl prints each of its arguments in brackets, unless one of them asks for other behavior.
const fakeJournalctl = `#!/bin/sh
case "$*" in
*--field=_SYSTEMD_UNIT*) echo journaled.service ;;
*--grep=absent*) echo '-- No entries --'; exit 1 ;;
*--boot=-9*) echo 'no such boot' >&2; exit 1 ;;
*--unit=broken*) echo partial; exit 2 ;;
*) shift 3; printf '[%s]' "$@" ;;
esac
`

// newLogQueryServer returns a server that answers log queries, with a log directory and a journalctl of the test's own.
func newLogQueryServer(t *testing.T, n *node) *Server {
	t.Helper()
	outside := t.TempDir()
	t.Setenv("PATH", outside)
	cfg := n.srv.cfg
	cfg.SystemLogQuery, cfg.LogDir = true, filepath.Join(outside, "log")
	err := errors.Join(
		os.WriteFile(filepath.Join(outside, "journalctl"), []byte(fakeJournalctl), 0o700),
		os.MkdirAll(filepath.Join(cfg.LogDir, "app"), 0o700),
		os.WriteFile(filepath.Join(cfg.LogDir, "app", "app.log"), []byte("from a file"), 0o600),
		os.WriteFile(filepath.Join(cfg.LogDir, "journaled.log"), []byte("outdated"), 0o600),
		os.Symlink("../journalctl", filepath.Join(cfg.LogDir, "link")),
	)
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func getWithoutAuthorization(s *Server, path string) (int, string) {
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code, w.Body.String()
}

func TestLogQuery_Answers(t *testing.T) {
	s := newLogQueryServer(t, newNode(t))
	for path, want := range map[string]string{
		"/logs/?query=containerd&query=kubelet":    "[--unit=containerd][--unit=noded]",
		"/logs/?query=a&boot=-1&tailLines=3":       "[--boot=-1][--lines=3][--unit=a]",
		"/logs/?query=a&pattern=--all+%24HOME%3Bx": "[--grep=--all $HOME;x][--unit=a]",
		"/logs/?query=a&pattern=absent":            "-- No entries --\n",
		"/logs/?query=journaled":                   "[--unit=journaled]",
		"/logs/?query=app&query=a":                 "[--unit=a]from a file",
		"/logs/?query=/app/app.log":                "from a file",
		"/logs/app/app.log":                        "from a file",

		"/logs/?query=a&sinceTime=1970-01-01T02:00:00%2B01:00&untilTime=1970-01-01T02:00:00Z": "[--since=@3600][--until=@7200][--unit=a]",
	} {
		if code, got := getWithoutAuthorization(s, path); code != http.StatusOK || got != want {
			t.Errorf("%s: got %d %q, want %q", path, code, got, want)
		}
	}
}

func TestLogQuery_Errors(t *testing.T) {
	s := newLogQueryServer(t, newNode(t))
	for path, want := range map[string]struct {
		code    int
		message string
	}{
		"/logs/?query":                        {400, "not the name of a service"},
		"/logs/?query=--all":                  {400, "not the name of a service"},
		"/logs/?query=*":                      {400, "not the name of a service"},
		"/logs/?query=a&query=/journaled.log": {400, "not the name of a service"},
		"/logs/?tailLines=1":                  {400, "give 1 to 4 services"},
		"/logs/app/?query=a":                  {400, "has no path"},
		"/logs/?query=a&boot=1":               {400, "boot:"},
		"/logs/?query=a&tailLines=100001":     {400, "tailLines:"},
		"/logs/?query=a&pattern=(":            {400, "pattern:"},
		"/logs/?query=a&pattern=%00":          {400, "pattern:"},
		"/logs/?query=a&sinceTime=today":      {400, "sinceTime:"},
		"/logs/?query=app&tailLines=1":        {400, "only the journal can be filtered"},
		"/logs/?query=../journalctl":          {404, "is not a file"},
		"/logs/?query=/link":                  {404, "is not a file"},
		"/logs/?query=/app":                   {404, "is not a file"},
		"/logs/?query=/":                      {404, "is not a file"},
		"/logs/?query=a&boot=-9":              {500, "no such boot"},

		"/logs/?query=a&query=b&query=c&query=d&query=e":                               {400, "give 1 to 4 services"},
		"/logs/?query=a&sinceTime=2027-01-02T00:00:00Z&untilTime=2027-01-01T00:00:00Z": {400, "before sinceTime"},
	} {
		if code, got := getWithoutAuthorization(s, path); code != want.code || !strings.Contains(got, want.message) {
			t.Errorf("%s: got %d %q, want %d with %q", path, code, got, want.code, want.message)
		}
	}
	for range maxLogQueries {
		s.logQueries <- struct{}{}
	}
	if code, _ := getWithoutAuthorization(s, "/logs/?query=a"); code != http.StatusTooManyRequests {
		t.Errorf("with all turns taken: got %d, want 429", code)
	}
}

func TestLogQuery_FailureAfterOutputBreaksTheResponse(t *testing.T) {
	web := httptest.NewServer(newLogQueryServer(t, newNode(t)).mux)
	defer web.Close()
	response, err := web.Client().Get(web.URL + "/logs/?query=broken")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err == nil {
		t.Errorf("got %q and a normal end, want an error", body)
	}
}

func TestLogQuery_NeedsThePermissionAndTheSetting(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	n := newNode(t)
	n.allowed["operator/get/proxy"] = true
	for want, client := range map[string]*rest.Config{"Forbidden": n.as("operator", n.ca), "set enableSystemLogQuery": n.apiserver()} {
		if code, got := n.do(client, http.MethodGet, "/logs/?query=noded"); code == http.StatusOK || !strings.Contains(got, want) {
			t.Errorf("got %d %q, want an error with %q", code, got, want)
		}
	}
}
