package helptest

import (
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/creack/pty"
	"github.com/spf13/cobra"
)

// A Result is what a command printed and returned.
type Result struct {
	Stdout, Stderr string
	Err            error
}

// Asked reports whether the command prompted on its terminal.
func (r Result) Asked() bool { return strings.Contains(r.Stderr, "[y/N]") }

// Run runs a command line. Unless typed is empty, standard input and standard error are a pseudo-terminal with that input.
func Run(t *testing.T, root *cobra.Command, line, typed string) Result {
	t.Helper()
	var stdout, stderr strings.Builder
	root.SetArgs(strings.Fields(line))
	root.SetOut(&stdout)
	root.SetIn(strings.NewReader(""))
	root.SetErr(&stderr)
	closeTerminal := func() {}
	if typed != "" {
		closeTerminal = attachTerminal(t, root, typed, &stderr)
	}
	err := root.ExecuteContext(t.Context())
	closeTerminal()
	return Result{stdout.String(), stderr.String(), err}
}

func attachTerminal(t *testing.T, root *cobra.Command, typed string, screen io.Writer) (closeTerminal func()) {
	t.Helper()
	operator, terminal, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := operator.WriteString(typed); err != nil {
		t.Fatal(err)
	}
	root.SetIn(terminal)
	root.SetErr(terminal)
	var reading sync.WaitGroup
	reading.Go(func() { _, _ = io.Copy(screen, operator) }) // It ends with EIO when the terminal is closed.
	return func() {
		terminal.Close()
		reading.Wait()
		operator.Close()
	}
}
