package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout keeps the shell responsive while the daemon does not answer.
const completionTimeout = 2 * time.Second

// Files completes file names.
var Files = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)

// Values completes fixed values. Without any, it marks free text, for which the shell should not offer file names.
func Values(values ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
}

// Names completes the names of the items that list returns, and nothing if list fails.
func Names[T any](list func(context.Context) ([]T, error), name func(T) string) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()
		items, _ := list(ctx)
		for _, item := range items {
			names = append(names, name(item))
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// Positional completes each argument with the function at its position.
func Positional(functions ...cobra.CompletionFunc) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(functions) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return functions[len(args)](c, args, prefix)
	}
}

// CompleteFlag sets the completion of a flag's value. It panics if c has no such flag.
func CompleteFlag(c *cobra.Command, name string, complete cobra.CompletionFunc) {
	if err := c.RegisterFlagCompletionFunc(name, complete); err != nil {
		panic(err)
	}
}
