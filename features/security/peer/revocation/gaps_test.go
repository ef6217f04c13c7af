package revocation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestDescribeGaps_NamesEachHostThatMayAcceptTheCertificates(t *testing.T) {
	answers := []hostclient.Result[hostapi.None]{
		{Host: hostclient.Host{Name: "current"}},
		{Host: hostclient.Host{Name: "old"}, Err: fmt.Errorf("ask: %w", hostapi.ErrUnsupported)},
		{Host: hostclient.Host{Name: "silent"}, Err: hostapi.ErrUnreachable},
	}
	if got := describeGaps(answers[:1], nil); got != nil {
		t.Errorf("got %q, want no gap", got)
	}
	got := describeGaps(answers, []string{"n2", "n1"})
	for i, want := range []string{"peer old runs an earlier release", "peer silent did not confirm", "n1, n2"} {
		if len(got) != 3 || !strings.Contains(got[i], want) {
			t.Errorf("got %q, want three gaps, one with %q", got, want)
		}
	}
}
