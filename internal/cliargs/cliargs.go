// Package cliargs makes cobra commands reject unknown arguments and include their usage in the error.
package cliargs

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// Explain adds the usage to the argument and flag errors of root and its subcommands, and makes command groups reject
// unknown subcommands. By default a group prints its help and succeeds, so a script with a typo would silently do
// nothing.
func Explain(root *cobra.Command) {
	root.SetFlagErrorFunc(withUsage)
	wrapArgValidators(root)
}

func wrapArgValidators(c *cobra.Command) {
	switch check := c.Args; {
	case check != nil:
		c.Args = func(c *cobra.Command, args []string) error {
			if err := check(c, args); err != nil {
				return withUsage(c, err)
			}
			return nil
		}
	case c.HasParent() && !c.Runnable():
		c.Args = rejectUnknownCommand
		c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	}
	for _, sub := range c.Commands() {
		wrapArgValidators(sub)
	}
}

func withUsage(c *cobra.Command, err error) error {
	return fmt.Errorf("%w. Usage: %s; more: %s --help", err, c.UseLine(), c.CommandPath())
}

// rejectUnknownCommand rejects every argument, because cobra would have dispatched a known subcommand.
func rejectUnknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return fmt.Errorf("unknown command %q for %q (known: %s)", args[0], c.CommandPath(), strings.Join(names, ", "))
}
