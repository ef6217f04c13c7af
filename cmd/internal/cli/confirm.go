package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// A Plan describes a disruptive change before it is made.
type Plan struct {
	// Effects says in whole sentences what the change does. It may be empty if Preview prints that.
	Effects string
	// Preview, if set, validates the change and may print details. It must change nothing, and runs only for --dry-run
	// and before a prompt.
	Preview func(out io.Writer) error
	// Unattended, if set, is called when there is neither a terminal nor --yes, and refuses the change with an error.
	// By default the change proceeds, because scripts for earlier releases do not pass --yes.
	Unattended func() error
}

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
		if err = plan.show(ProgressWriter(c)); err == nil {
			fmt.Fprintln(ProgressWriter(c), "This was a dry run. Nothing was changed.")
		}
		return false, err
	case isSet(c, "yes"):
	case interactive(c):
		if err = plan.show(c.ErrOrStderr()); err == nil && !Ask(c, c.ErrOrStderr(), "Continue?") {
			err = ErrDeclined
		}
	case plan.Unattended != nil:
		err = plan.Unattended()
	}
	return err == nil, err
}

func (p Plan) show(out io.Writer) error {
	if p.Preview != nil {
		if err := p.Preview(out); err != nil {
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

// Ask prints a question and reports whether the answer on standard input is yes. An interrupt means no.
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
		return false
	}
}

// interactive reports whether an operator can see and answer a question. apt gives maintainer scripts a terminal even
// when nobody is watching, and a systemd unit can be attached to the console.
func interactive(c *cobra.Command) bool {
	if os.Getenv("DPKG_MAINTSCRIPT_PACKAGE") != "" || os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) {
		return false
	}
	in, _ := c.InOrStdin().(*os.File)
	out, _ := c.ErrOrStderr().(*os.File)
	return isTerminal(in) && isTerminal(out)
}

func isTerminal(file *os.File) bool {
	_, err := unix.IoctlGetTermios(int(file.Fd()), unix.TCGETS) // A nil file has an invalid descriptor.
	return err == nil
}
