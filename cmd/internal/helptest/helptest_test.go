package helptest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestCheckCommand_ReportsBadHelp(t *testing.T) {
	for _, tc := range []struct{ summary, example, flagHelp, want string }{
		{"Join a cluster", "  # Rejoin\n  join --reset host", "reset first", "<nil>"},
		{"Joins a cluster", "join host", "reset first", "imperative"},
		{"Join a cluster", "  # Rejoin", "reset first", "no example"},
		{"Join a cluster", "leave host", "reset first", "for this command"},
		{"Join a cluster", "join --force host", "reset first", "unknown flag"},
		{"Join a cluster", "join", "reset first", "accepts 1 arg"},
		{"Join a cluster", "join host", "run `reset` first", "backticks"},
	} {
		newRoot := func() *cobra.Command {
			c := &cobra.Command{Use: "join", Short: tc.summary, Example: tc.example, Args: cobra.ExactArgs(1)}
			c.Run = func(*cobra.Command, []string) { t.Error("the example was run, want it only parsed") }
			c.Flags().Bool("reset", false, tc.flagHelp)
			return c
		}
		if got := fmt.Sprint(checkCommand(newRoot(), newRoot)); !strings.Contains(got, tc.want) {
			t.Errorf("%q: got %s, want %q", tc, got, tc.want)
		}
	}
}
