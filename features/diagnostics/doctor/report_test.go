package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

func reportedBy(reporter string, code health.Code, host, message string) health.Result {
	result := health.CheckStatus.Found(health.New(code, host, message))
	result.Reporter = reporter
	return result
}

func TestSummarize_ListsEachProblemOnce(t *testing.T) {
	report := Summarize([]health.Result{
		reportedBy("a", health.LinkDown, "a", "eth1"),
		reportedBy("a", health.LinkDown, "a", "eth1"),
		reportedBy("a", health.LinkDown, "a", "eth2"),
		reportedBy("a", health.QuorumLost, "", "first peer"),
		reportedBy("b", health.QuorumLost, "", "second peer"),
		reportedBy("c", health.QuorumLost, "c", "node"),
		reportedBy("c", health.HostSettingRisky, "c", "advice"),
	})
	if got, want := health.Messages(report.Findings), []string{"first peer", "eth1", "eth2"}; !slices.Equal(got, want) || len(report.Notes) != 1 {
		t.Errorf("got the findings %q and %d notes, want %q and one note", got, len(report.Notes), want)
	}
}

func TestWriteText_IsShortAndPrintableFor5000Nodes(t *testing.T) {
	var results []health.Result
	for i := range 5000 {
		node := fmt.Sprint("node", i)
		results = append(results, reportedBy(node, health.DiskFull, node, "\x1b[2J\nNo problems found."), health.Result{Check: "volumes", Status: health.StatusSkipped, Message: "no room", Reporter: node})
	}
	var out strings.Builder
	if err := Summarize(results).WriteText(&out); err != nil {
		t.Fatal(err)
	}
	got := out.String()
	for _, want := range []string{"4980 more with the code disk-full", "volumes: no room (node0, node1, node2, node3, node4 and 4995 more)", "Next step: Free some space"} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
	if strings.Count(got, "\n") > 120 || strings.Contains(got, "\x1b") || strings.Contains(got, "\nNo problems") {
		t.Errorf("got %q, want at most 120 lines without the messages' control characters", got)
	}
}
