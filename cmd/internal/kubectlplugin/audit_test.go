package kubectlplugin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

func TestParseTime_AgesAndDates(t *testing.T) {
	now := time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		text, want string
		isEnd      bool
	}{
		{text: "90m", want: "2027-01-08T10:30:00Z"},
		{text: "7d", want: "2027-01-01T12:00:00Z"},
		{text: "2027-01-05", want: "2027-01-05T00:00:00Z"},
		{text: "2027-01-05", isEnd: true, want: "2027-01-05T23:59:59Z"},
		{text: "2027-01-05T14:30", isEnd: true, want: "2027-01-05T14:30:00Z"},
		{text: "2027-01-05T14:30:00+02:00", want: "2027-01-05T12:30:00Z"},
		{text: "-1h"}, {text: "yesterday"}, {text: "7"},
	} {
		micros, err := parseTime(c.text, now, c.isEnd)
		if got := time.UnixMicro(micros).UTC().Format(time.RFC3339); (err != nil) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%s: got %s, %v, want %q", c.text, got, err, c.want)
		}
	}
}

func TestAudit_RefusesAVerbThatNoRequestHas(t *testing.T) {
	for _, verb := range []string{"exec", "apply", "Delete"} {
		_, err := runAgainst(t, func(http.ResponseWriter, *http.Request) { t.Errorf("%s: got a search, want none", verb) }, "audit", "--verb", verb)
		if err == nil || !strings.Contains(err.Error(), "deletecollection") {
			t.Errorf("%s: got %v, want the list of verbs", verb, err)
		}
	}
}

func TestAudit_APartialResultExitsWith2(t *testing.T) {
	out, err := runAgainst(t, func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("user") != "ann" || r.FormValue("namespace") != "" {
			t.Errorf("got the query %s, want ann in all namespaces", r.URL.RawQuery)
		}
		fmt.Fprint(w, `{"requests": [{"user": "ann", "verb": "get", "path": "/a\n\u001b[2J"}], "logs": [{"peer": "a"}, {"peer": "b", "error": "down"}]}`)
	}, "audit", "--user", "ann")
	if err == nil || cli.ExitCode(err) != cli.ExitDegraded || !strings.HasSuffix(err.Error(), "went to b") {
		t.Errorf("got %v, want exit code 2 and the peer's name", err)
	}
	if strings.Count(out, "\n") != 2 || strings.Contains(out, "\x1b") {
		t.Errorf("got %q, want a header and one printable line", out)
	}
}
