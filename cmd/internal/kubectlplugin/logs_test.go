package kubectlplugin

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// searchTwoPages runs a search against a mock peer, whose node n2 does not answer.
func searchTwoPages(t *testing.T, printer logPrinter) (out, notes string, err error) {
	at := time.Date(2027, 1, 8, 3, 0, 0, 0, time.UTC)
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q, err := podlogsapi.SearchRoute.Decode(r)
		if err != nil {
			t.Error(err)
		}
		records := []*podlogsapi.Record{{Time: at, Pod: "web-1", PodUID: "1", Container: "app", Text: "a\t\x1b[2J\u009b\u202eé\r"}}
		summary := podlogsapi.Summary{
			Containers: 2, Nodes: []string{"n1"}, Began: at, More: true, Next: 5, Missing: []podlogsapi.MissingNode{{Node: "n2", Reason: "it did not answer"}},
		}
		if q.From == 5 {
			if q.Until != at.UnixNano() || !slices.Equal(q.Nodes, []string{"n1"}) {
				t.Errorf("got the second query %+v, want a fixed end and only n1", q)
			}
			records, summary = []*podlogsapi.Record{
				{Time: at, Node: "n1", Pod: "web-1", PodUID: "1", Container: "app", Exit: &podlogsapi.Exit{Code: 137, Reason: "OOMKilled", Started: at.Add(-time.Minute)}},
				{Time: at, Node: "n1", Pod: "web-2", PodUID: "2", Container: "app", Exit: &podlogsapi.Exit{Code: podlogsapi.UnknownExitCode}},
			}, podlogsapi.Summary{}
		}
		if err := podlogsapi.WriteAnswer(w, records, summary); err != nil {
			t.Error(err)
		}
	}))
	defer peer.Close()
	var stdout, stderr strings.Builder
	printer.out = bufio.NewWriter(&stdout)
	err = searchLogs(t.Context(), hostapi.Endpoint{Client: peer.Client(), URL: peer.URL}, podlogsapi.Query{Namespace: "shop"}, &printer, &stderr)
	return stdout.String(), stderr.String(), err
}

func TestLogs_PrintsPagesSafelyAndNamesMissingNodes(t *testing.T) {
	out, notes, err := searchTwoPages(t, logPrinter{isSearch: true})
	want := "2027-01-08T03:00:00.000Z web-1/app: a\t" + `\x1b[2J\u009b\u202eé` + "\n" +
		"2027-01-08T03:00:00.000Z web-1/app ended with exit code 137 (OOMKilled) after 1m0s on node n1, in run 1\n"
	if out != want || !strings.Contains(notes, "node n2") || cli.ExitCode(err) != cli.ExitDegraded {
		t.Errorf("got %q, the notes %q and the error %v, want %q and a note about n2", out, notes, err, want)
	}
}

func TestLogs_JSONIsOneObject(t *testing.T) {
	for limit, want := range map[int64]int{0: 3, 1: 1} {
		out, _, _ := searchTwoPages(t, logPrinter{asJSON: true, limitBytes: limit})
		var got struct {
			Records []podlogsapi.Record
			More    bool
			Missing []podlogsapi.MissingNode
		}
		if err := json.Unmarshal([]byte(out), &got); err != nil || len(got.Records) != want || len(got.Missing) != 1 || got.More != (limit > 0) {
			t.Errorf("limit %d: got %s (%v), want %d records and one missing node", limit, out, err, want)
		}
	}
}

func TestLogs_Targets(t *testing.T) {
	for args, want := range map[string]string{
		"": "/", "web-1": "pod/web-1", "deploy/web": "deployment/web", "Deployments.apps web": "deployment/web", "ds/x": "daemonset/x",
		"service/web": "refused", "deployment/": "refused", "/": "refused", "pod/a/b": "refused",
	} {
		q := podlogsapi.Query{Namespace: "shop"}
		q.Kind, q.Name = parseLogsTarget(strings.Fields(args))
		got := q.Kind + "/" + q.Name
		if q.Validate() != nil {
			got = "refused"
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", args, got, want)
		}
	}
}
