package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ManPageCommand returns the command with which the package build generates a program's man page.
func ManPageCommand(program string, section int) *cobra.Command {
	return Service(&cobra.Command{
		Use:     "man-page",
		Short:   "Print the generated sections of the man page",
		Example: "  " + program + " man-page",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			root, page := c.Root(), bufio.NewWriter(c.OutOrStdout())
			root.RemoveCommand(c) // The page lists the other hidden commands, because unit files refer to them.
			name := escapeRoff(root.Name())
			fmt.Fprintf(page, ".TH %s %d \"\" Tripod\n.ad l\n.nh\n", strings.ToUpper(name), section)
			fmt.Fprintf(page, ".SH NAME\n%s \\- %s\n", name, escapeRoff(root.Short))
			fmt.Fprintf(page, ".SH SYNOPSIS\n.B %s\nCOMMAND [flags]\n.SH DESCRIPTION\n", name)
			writeManEntry(page, root)
			fmt.Fprintln(page, ".SH COMMANDS")
			writeManSubcommands(page, root)
			return page.Flush()
		},
	})
}

func writeManSubcommands(page io.Writer, parent *cobra.Command) {
	for _, c := range parent.Commands() {
		if ClassOf(c) == "" { // cobra's own help and completion commands
			continue
		}
		fmt.Fprintf(page, ".SS \"%s\"\n", escapeRoff(parent.CommandPath()+" "+c.Use))
		writeManEntry(page, c)
		writeManSubcommands(page, c)
	}
}

func writeManEntry(page io.Writer, c *cobra.Command) {
	writeManParagraphs(page, cmp.Or(c.Long, c.Short+"."))
	for _, alias := range c.Aliases {
		writeManParagraphs(page, "Alias: "+alias)
	}
	c.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden {
			return
		}
		placeholder, usage := pflag.UnquoteUsage(flag)
		name := "--" + flag.Name
		if flag.Shorthand != "" {
			name = "-" + flag.Shorthand + ", " + name
		}
		if flag.NoOptDefVal == "" {
			name += " " + placeholder
		}
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, flag.DefValue) {
			usage += " (default " + flag.DefValue + ")"
		}
		fmt.Fprintf(page, ".TP\n.B %s\n%s\n", escapeRoff(name), escapeRoff(usage))
	})
	writeManParagraphs(page, "Examples:\n"+c.Example)
}

// writeManParagraphs keeps the layout of a paragraph that has an indented line.
func writeManParagraphs(page io.Writer, text string) {
	for paragraph := range strings.SplitSeq(text, "\n\n") {
		if strings.Contains("\n"+paragraph, "\n ") {
			fmt.Fprintf(page, ".PP\n.nf\n%s\n.fi\n", escapeRoff(paragraph))
		} else {
			fmt.Fprintf(page, ".PP\n%s\n", escapeRoff(paragraph))
		}
	}
}

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, `"`, `\(dq`, "\n.", "\n\\&.")

// escapeRoff also protects a period at the start of any line, which roff would read as a request.
func escapeRoff(text string) string { return roffEscapes.Replace("\n" + text)[1:] }
