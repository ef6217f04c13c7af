package helptest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

func TestCheckConventions_FindsViolations(t *testing.T) {
	for want, declare := range map[string]func(*cobra.Command){
		"<nil>":             func(c *cobra.Command) { cli.Disruptive(c) },
		"a class":           func(*cobra.Command) {},
		"hidden":            func(c *cobra.Command) { cli.Changing(c).Hidden = true },
		"--dry-run":         func(c *cobra.Command) { cli.Changing(c).Flags().Bool("dry-run", false, "") },
		"-o json":           func(c *cobra.Command) { cli.Changing(c).Flags().String("output", "", "") },
		"--mode":            func(c *cobra.Command) { cli.Changing(c).Flags().String("mode", "", "the mode: a or b") },
		"ValidArgsFunction": func(c *cobra.Command) { cli.Changing(c).Use = "new NAME" },
	} {
		root, c := &cobra.Command{Use: "d"}, &cobra.Command{Use: "new", Args: cobra.NoArgs, Run: func(*cobra.Command, []string) {}}
		declare(c)
		cli.AddGroup(root, "Group", c)
		cli.Finish(root)
		if got := fmt.Sprint(checkConventions(c)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}
