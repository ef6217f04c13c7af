//go:build system

package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

const referenceDir = "../../../docs/reference"

// comparePage fails if a page of the manual differs from what regenerate makes of it. With -update, it rewrites the page.
func comparePage(t *testing.T, name string, regenerate func(page string) (string, error)) {
	t.Helper()
	file := filepath.Join(referenceDir, name)
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want, err := regenerate(string(page))
	if err != nil {
		t.Errorf("docs/reference/%s: %v", name, err)
		return
	}
	docgen.Compare(t, file, want)
}

func TestManual_CommandReferenceIsCurrent(t *testing.T) {
	programs, err := currentTree(t).buildPrograms()
	if err != nil {
		t.Fatal(err)
	}
	for name, p := range programs {
		comparePage(t, "cli-"+name+".md", func(page string) (string, error) {
			if !strings.Contains(page, "make docs: commands -->") {
				return "", fmt.Errorf("got no generated block named commands, want one for %s", name)
			}
			return docgen.FillBlocks(page, func(string) (string, error) { return commandReference(p.commands), nil })
		})
	}
}

// commandReference returns an index and one section for each visible command. The root command must be the first.
func commandReference(commands []command) string {
	root := commands[0]
	commands = slices.DeleteFunc(slices.Clone(commands[1:]), func(c command) bool { return c.Hidden })
	var b strings.Builder
	b.WriteString("## Commands\n\n" + docgen.Header("Command", "Summary"))
	for _, c := range commands {
		b.WriteString(docgen.Row(fmt.Sprintf("[%s](#%s)", c.Path, strings.ReplaceAll(c.Path, " ", "-")), docgen.Escape(c.Short)))
	}
	if table := flagTable(root.Flags); table != "" {
		b.WriteString("\n## Global flags\n\n" + table)
	}
	for _, c := range commands {
		fmt.Fprintf(&b, "\n## %s\n\n```text\n%s\n```\n\n%s\n", c.Path, c.Usage, helpParagraphs(cmp.Or(c.Long, c.Short+".")))
		for _, alias := range c.Aliases {
			fmt.Fprintf(&b, "\nAlias: `%s`\n", alias)
		}
		// A flag that the command inherits from a parent other than the root is listed here as well.
		own := slices.DeleteFunc(slices.Clone(c.Flags), func(f commandFlag) bool {
			return f.Inherited && slices.ContainsFunc(root.Flags, func(global commandFlag) bool { return global.Name == f.Name })
		})
		if table := flagTable(own); table != "" {
			b.WriteString("\n" + table)
		}
		if c.Example != "" {
			fmt.Fprintf(&b, "\nExamples:\n\n```sh%s\n```\n", strings.ReplaceAll("\n"+strings.Trim(c.Example, "\n"), "\n  ", "\n"))
		}
	}
	return b.String()
}

// helpParagraphs converts help text that is wrapped for a terminal. A paragraph with an indented line keeps its layout.
func helpParagraphs(help string) string {
	paragraphs := strings.Split(strings.Trim(help, "\n"), "\n\n")
	for i, p := range paragraphs {
		if strings.Contains("\n"+p, "\n ") {
			paragraphs[i] = "```text\n" + p + "\n```"
		} else {
			paragraphs[i] = docgen.Escape(strings.ReplaceAll(p, "\n", " "))
		}
	}
	return strings.Join(paragraphs, "\n\n")
}

// flagTable returns a table of the visible flags, or "" if there are none. Like --help, it omits a default that is a zero value.
func flagTable(flags []commandFlag) string {
	rows := ""
	for _, f := range flags {
		if f.Hidden {
			continue
		}
		name := "`" + strings.TrimSpace("--"+f.Name+" "+f.Placeholder) + "`"
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		defaultValue := ""
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.Default) {
			defaultValue = "`" + f.Default + "`"
		}
		rows += docgen.Row(name, defaultValue, docgen.Escape(strings.ReplaceAll(f.Help, "\n", " ")))
	}
	if rows == "" {
		return ""
	}
	return docgen.Header("Flag", "Default", "Description") + rows
}

func TestCommandReference_ShowsWhatTheHelpShows(t *testing.T) {
	global := commandFlag{Name: "config", Placeholder: "string", Default: "/etc/d.yaml", Help: "configuration file"}
	inherited := global
	inherited.Inherited = true
	got := commandReference([]command{
		{Path: "d", Flags: []commandFlag{global}},
		{Path: "d internal", Hidden: true},
		{
			Path: "d add", Aliases: []string{"put"}, Usage: "d add FILE [flags]", Short: "Add a file",
			Long: "Adds a\nfile.\n\nModes:\n  a  one", Example: "  d add a\n  d add b",
			Flags: []commandFlag{{Name: "yes", Shorthand: "y", Default: "false", Help: "do not ask"}, {Name: "debug", Hidden: true}, inherited},
		},
	})
	for text, want := range map[string]int{
		"| [d add](#d-add) | Add a file |":                           1,
		"| `--config string` | `/etc/d.yaml` | configuration file |": 1,
		"Adds a file.\n\n```text\nModes:\n  a  one\n```":             1,
		"Alias: `put`":                    1,
		"| `-y`, `--yes` |  | do not ask": 1,
		"```sh\nd add a\nd add b\n```":    1,
		"internal":                        0,
		"debug":                           0,
	} {
		if n := strings.Count(got, text); n != want {
			t.Errorf("got %q %d times, want %d times, in:\n%s", text, n, want, got)
		}
	}
}
