package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
)

func TestWatcher_ShowsElapsedTimeOnlyOnATerminal(t *testing.T) {
	got := helptest.Run(t, &cobra.Command{Run: func(c *cobra.Command, _ []string) {
		cli.Watch(c.ErrOrStderr(), 0).Show("waiting")
		script := cli.Watch(c.OutOrStdout(), 0)
		script.Show("waiting")
		script.ScriptPrefix = func(time.Duration) string { return "then " }
		script.Show("done")
	}}, "", "\n")
	if got.Stdout != "waiting\nthen done\n" || !strings.Contains(got.Stderr, "s waiting") {
		t.Errorf("got %+v, want the elapsed time only on standard error, which is a terminal", got)
	}
}
