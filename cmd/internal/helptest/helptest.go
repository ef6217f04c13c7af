// Package helptest checks the help text and the conventions of a cobra program in tests.
package helptest

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const maxSummaryLength = 70

// imperativeSummary matches one line without a final period whose first word is capitalized and, unlike "Prints", does
// not end in s.
var imperativeSummary = regexp.MustCompile(`^[A-Z][a-z]*[a-rt-z],? .*[^.\n]$`)

// CheckCommands checks the class, summary, examples and flag help of every command. newRoot must return a new command tree on
// each call. Examples are parsed and validated, but not run.
func CheckCommands(t *testing.T, newRoot func() *cobra.Command) {
	t.Helper()
	walkCommands(newRoot(), func(c *cobra.Command) {
		if err := errors.Join(checkCommand(c, newRoot), checkConventions(c)); err != nil {
			t.Errorf("%s: %v", c.CommandPath(), err)
		}
	})
}

// CheckVersion checks that --version prints the same text as the version command.
func CheckVersion(t *testing.T, newRoot func() *cobra.Command) {
	t.Helper()
	if got, want := output(t, newRoot(), "--version"), output(t, newRoot(), "version"); got != want || strings.TrimSpace(got) == "" {
		t.Errorf("--version: got %q, want %q, which must not be empty", got, want)
	}
}

func walkCommands(c *cobra.Command, visit func(*cobra.Command)) {
	visit(c)
	for _, sub := range c.Commands() {
		walkCommands(sub, visit)
	}
}

func checkCommand(c *cobra.Command, newRoot func() *cobra.Command) error {
	var errs []error
	if !imperativeSummary.MatchString(c.Short) || len(c.Short) > maxSummaryLength {
		errs = append(errs, fmt.Errorf("got summary %q, want an imperative phrase of at most %d characters", c.Short, maxSummaryLength))
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		// pflag prints text in backticks as the name of the flag's value.
		if strings.Contains(f.Usage, "`") || !strings.Contains(f.Usage, " ") {
			errs = append(errs, fmt.Errorf("--%s: got help %q, want a phrase without backticks", f.Name, f.Usage))
		}
	})
	examples := 0
	for line := range strings.Lines(c.Example) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		examples++
		if !strings.HasPrefix(line+" ", c.CommandPath()+" ") {
			errs = append(errs, fmt.Errorf("got example %q, want one for this command", line))
		} else if err := dryRun(newRoot(), strings.Fields(strings.TrimPrefix(line, c.Root().CommandPath()))); err != nil {
			errs = append(errs, fmt.Errorf("example %q: %w", line, err))
		}
	}
	if examples == 0 {
		errs = append(errs, errors.New("got no example, want at least one"))
	}
	return errors.Join(errs...)
}

// dryRun validates the subcommand, flags and arguments in args. It replaces the action of every command with a no-op.
func dryRun(root *cobra.Command, args []string) error {
	walkCommands(root, func(c *cobra.Command) {
		if c.Runnable() {
			c.RunE = func(*cobra.Command, []string) error { return nil }
		}
	})
	root.SetOut(io.Discard)
	root.SetErr(io.Discard)
	root.SetArgs(args)
	return root.Execute()
}

// CheckManPage checks that the generated man page has every command, and each visible flag in that command's section.
func CheckManPage(t *testing.T, newRoot func() *cobra.Command) {
	t.Helper()
	page := strings.ReplaceAll(output(t, newRoot(), "man-page"), `\-`, "-")
	walkCommands(newRoot(), func(c *cobra.Command) {
		heading := ".SH DESCRIPTION"
		if c.HasParent() {
			heading = fmt.Sprintf(`.SS "%s %s"`, c.Parent().CommandPath(), c.Use)
		}
		_, section, found := strings.Cut(page, heading)
		if !found && c.Name() != "man-page" {
			t.Errorf("got no %s in the man page, want every command", heading)
		}
		section, _, _ = strings.Cut(section, "\n.SS ")
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && !strings.Contains(section, "--"+f.Name) {
				t.Errorf("%s: got no --%s in the man page, want every flag", c.CommandPath(), f.Name)
			}
		})
	})
}

func output(t *testing.T, root *cobra.Command, arg string) string {
	t.Helper()
	var out strings.Builder
	root.SetOut(&out)
	root.SetArgs([]string{arg})
	if err := root.Execute(); err != nil {
		t.Fatalf("%s: got %v, want success", arg, err)
	}
	return out.String()
}
