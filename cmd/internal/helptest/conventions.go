package helptest

import (
	"errors"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
)

// enumeration matches the help of a flag that lists its values, as in "security profile: standard or cis".
var enumeration = regexp.MustCompile(`^[^(]*: [\w.-]+(, [\w.-]+)*,? or [\w.-]+`)

// checkConventions checks the rules in docs/reference/command-line.md.
func checkConventions(c *cobra.Command) error {
	var errs []error
	require := func(ok bool, want string) {
		if !ok {
			errs = append(errs, errors.New("want "+want))
		}
	}
	class := cli.ClassOf(c)
	require(class != "", "a class, such as cli.Reporting")
	require(c.Hidden == (class == cli.ClassService), "service commands, and only those, to be hidden")
	require((c.Flag("dry-run") != nil) == (class == cli.ClassDisruptive), "--dry-run on disruptive commands, and only there")
	require(c.Flag("yes") == nil || c.Flag("yes").Shorthand == "y", "-y for --yes")
	require(c.Flag("timeout") == nil || c.Flag("wait") != nil || class == cli.ClassExporting, "--wait as the name of a time limit")
	require(c.Args != nil || !c.HasParent(), "an Args validator")
	require(c.ValidArgsFunction != nil, "a ValidArgsFunction; cli.Values() marks free text")
	if c.Parent() == c.Root() && !c.Hidden && c.Name() != "version" {
		require(c.GroupID != "", "a heading in the help, from cli.AddGroup")
	}
	if output := c.Flag("output"); class == cli.ClassReporting || output != nil && class != cli.ClassExporting {
		require(output != nil && strings.HasPrefix(output.Usage, "output format: json") && output.Annotations != nil, "-o json, from cli.AddOutputFlag")
	}
	if c.Name() == "status" || c.Name() == "list" {
		require(class == cli.ClassReporting, "a command of this name to be cli.Reporting")
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		_, completes := c.GetFlagCompletionFunc(f.Name)
		require(completes || !enumeration.MatchString(f.Usage), "completion of the values of --"+f.Name)
	})
	return errors.Join(errs...)
}

// CommandsOfClass returns the commands of a class in the tree below root.
func CommandsOfClass(root *cobra.Command, class cli.Class) (commands []*cobra.Command) {
	walkCommands(root, func(c *cobra.Command) {
		if cli.ClassOf(c) == class {
			commands = append(commands, c)
		}
	})
	return commands
}
