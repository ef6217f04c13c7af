// Package cli implements the conventions that the commands of all Tripod programs share: output formats, exit codes,
// confirmation, progress, completion and man pages. docs/reference/command-line.md describes them for users.
//
// A program wraps each runnable command in the function of its class, and then calls Finish on the root command.
package cli

import "github.com/spf13/cobra"

// A Class says what a command may do, and thus which conventions apply to it.
type Class string

// The function of the same name describes each class.
const (
	ClassReporting  Class = "reporting"
	ClassExporting  Class = "exporting"
	ClassChanging   Class = "changing"
	ClassDisruptive Class = "disruptive"
	ClassService    Class = "service"
	ClassParent     Class = "parent" // only lists its subcommands; Finish assigns it
)

const classAnnotation = "tripod.dev/class"

// ClassOf returns the class of c, or "" if c declares none.
func ClassOf(c *cobra.Command) Class { return Class(c.Annotations[classAnnotation]) }

func declare(c *cobra.Command, class Class) *cobra.Command {
	c.Annotations = map[string]string{classAnnotation: string(class)}
	return c
}

// Reporting declares a command that changes nothing and prints its result with Print. It adds -o json.
func Reporting(c *cobra.Command) *cobra.Command {
	AddOutputFlag(c)
	return declare(c, ClassReporting)
}

// Exporting declares a command whose result is a file in a format of its own, such as a kubeconfig.
func Exporting(c *cobra.Command) *cobra.Command { return declare(c, ClassExporting) }

// Changing declares a command whose changes need no confirmation.
func Changing(c *cobra.Command) *cobra.Command { return declare(c, ClassChanging) }

// Disruptive declares a command that stops, deletes or revokes something, or that cannot be undone. It adds --dry-run
// and --yes. The command must call Confirm before it changes anything.
func Disruptive(c *cobra.Command) *cobra.Command {
	c.Flags().Bool("dry-run", false, "validate the request and show the plan, but change nothing")
	c.Flags().BoolP("yes", "y", false, "confirm the change without a prompt")
	return declare(c, ClassDisruptive)
}

// Service declares a command that only systemd or the package build runs, and hides it from the help.
func Service(c *cobra.Command) *cobra.Command {
	c.Hidden = true
	return declare(c, ClassService)
}

// AddGroup adds commands to root under a heading in its help.
func AddGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}

// AddExplicitForm adds a subcommand that does what the reporting command parent does without one.
func AddExplicitForm(parent *cobra.Command, name, example string) {
	parent.AddCommand(Reporting(&cobra.Command{Use: name, Short: parent.Short, Example: example, Args: parent.Args, RunE: parent.RunE}))
}
