package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// answerTimeout ends a question on a terminal that nobody watches, such as one from `ssh -t`. It also keeps a late
// answer from confirming an outdated plan.
const answerTimeout = 5 * time.Minute

// A Plan describes a disruptive change before it is made.
type Plan struct {
	// Effects says in whole sentences what the change does. It may be empty if Preview prints that.
	Effects string
	// Preview, if set, validates the change and may print details. It must change nothing, and runs only for --dry-run
	// and before a prompt. Its error ends the command, unless it comes from PreviewUnavailable.
	Preview func(out io.Writer) error
	// Unattended, if set, is called when there is neither a terminal nor --yes, and refuses the change with an error.
	// By default the change proceeds, because scripts need not pass --yes.
	Unattended func() error
}

type previewUnavailableError struct{ error }

func (e previewUnavailableError) Unwrap() error { return e.error }

// PreviewUnavailable marks an error that prevents a preview, although the change itself may succeed. It fails a dry run,
// but is only a warning before a prompt.
func PreviewUnavailable(err error) error { return previewUnavailableError{err} }

// Refuse returns a value for Plan.Unattended that always fails with the message.
func Refuse(message string) func() error {
	return func() error { return errors.New(message) }
}

// ErrDeclined means that the operator did not answer yes.
var ErrDeclined = errors.New("nothing was changed; use --yes to skip the confirmation")

// DryRun reports whether the user passed --dry-run.
func DryRun(c *cobra.Command) bool { return isSet(c, "dry-run") }

// Confirm reports whether a disruptive command may make its change. If not, the command must return err, which is nil
// after a successful dry run.
func Confirm(c *cobra.Command, plan Plan) (proceed bool, err error) {
	switch {
	case DryRun(c):
		if err := plan.showDryRun(c); err != nil {
			return false, err
		}
		fmt.Fprintln(ProgressWriter(c), "This was a dry run. Nothing was changed.")
		return false, nil
	case isSet(c, "yes"):
	case interactive(c):
		if err := plan.show(c, c.ErrOrStderr()); err != nil {
			return false, err
		}
		if !Ask(c, c.ErrOrStderr(), "Continue?") {
			return false, ErrDeclined
		}
	case plan.Unattended != nil:
		if err := plan.Unattended(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// showDryRun makes the plan's text the JSON result, unless the preview prints a result of its own.
func (p Plan) showDryRun(c *cobra.Command) error {
	if !JSON(c) {
		return p.show(c, c.OutOrStdout())
	}
	var text, result strings.Builder
	stdout := c.OutOrStdout()
	c.SetOut(io.MultiWriter(stdout, &result))
	defer c.SetOut(stdout)
	if err := p.show(c, io.MultiWriter(c.ErrOrStderr(), &text)); err != nil || result.Len() > 0 {
		return err
	}
	return Print(c, map[string]string{"plan": strings.TrimSpace(text.String())}, nil)
}

func (p Plan) show(c *cobra.Command, out io.Writer) error {
	if p.Preview != nil {
		err := p.Preview(out)
		if errors.As(err, new(previewUnavailableError)) && !DryRun(c) {
			fmt.Fprintln(out, "warning: the change cannot be previewed:", err)
		} else if err != nil {
			return err
		}
	}
	if p.Effects != "" {
		fmt.Fprintln(out, strings.Join(Wrap(p.Effects, ScreenWidth), "\n"))
	}
	return nil
}

// PrintPreview prints the details in Plan.Preview. They are the result of a dry run, and always text before a prompt.
func PrintPreview(c *cobra.Command, value any, text func(io.Writer) error) error {
	if DryRun(c) {
		return Print(c, value, text)
	}
	return text(c.ErrOrStderr())
}

// Prompter returns a function that asks an optional question, or nil without a terminal or with -o json.
func Prompter(c *cobra.Command) func(question string) bool {
	if JSON(c) || !interactive(c) {
		return nil
	}
	return func(question string) bool { return Ask(c, c.ErrOrStderr(), question) }
}

// Ask prints a question and reports whether the answer on standard input is yes. An interrupt or a timeout means no.
func Ask(c *cobra.Command, out io.Writer, question string) bool {
	fmt.Fprint(out, question+" [y/N] ")
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n') // The end of the input means no.
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		return answer == "y" || answer == "yes"
	case <-c.Context().Done():
	case <-time.After(answerTimeout):
	}
	fmt.Fprintln(out)
	return false
}

// interactive reports whether an operator can see and answer a question. apt gives maintainer scripts a terminal even
// when nobody is watching, and a systemd unit can be attached to the console.
func interactive(c *cobra.Command) bool {
	if os.Getenv("DPKG_MAINTSCRIPT_PACKAGE") != "" || os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) {
		return false
	}
	in, _ := c.InOrStdin().(*os.File)
	return IsTerminal(in) && IsTerminal(c.ErrOrStderr())
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	file, _ := w.(*os.File)
	return file != nil && term.IsTerminal(int(file.Fd()))
}
