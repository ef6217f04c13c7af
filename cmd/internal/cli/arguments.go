package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// Finish adds the usage to the argument and flag errors of root and its subcommands, and makes command groups reject
// unknown subcommands. By default a group prints its help and succeeds, so a script with a typo would silently do
// nothing. The caller of Execute prints the errors.
func Finish(root *cobra.Command) {
	root.SilenceErrors, root.SilenceUsage = true, true
	declare(root, ClassParent)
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
			return validateOutput(c)
		}
	case c.HasParent() && !c.Runnable():
		declare(c, ClassParent)
		c.Args = rejectUnknownCommand
		c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	}
	if c.ValidArgsFunction == nil && c.Use == c.Name() {
		c.ValidArgsFunction = Values()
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

// AliasFlag adds alias as another spelling of the flag name.
func AliasFlag(c *cobra.Command, alias, name string) {
	flag := *c.Flag(name)
	flag.Name, flag.Shorthand, flag.Usage = alias, "", "the same as --"+name
	c.Flags().AddFlag(&flag)
}
