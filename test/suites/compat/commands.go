package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// rootConstructors names the function of each program that returns its root command.
var rootConstructors = map[string]string{"controld": "root", "noded": "command", "tripod-pack": "root"}

// commandDumperSource is added to a program with `go build -overlay`. It prints the real command tree, including hidden
// commands and flags. Without the environment variable, the program runs as usual.
const commandDumperSource = `package main

import (
	"encoding/json"
	"os"
	"reflect"
	goruntime "runtime"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() {
	if os.Getenv("COMPAT_DESCRIBE") == "" {
		return
	}
	var all []map[string]any
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		c.InitDefaultVersionFlag()
		var flags []map[string]any
		add := func(f *pflag.Flag) {
			placeholder, help := pflag.UnquoteUsage(f)
			if f.NoOptDefVal != "" {
				placeholder, help = "", f.Usage
			}
			flags = append(flags, map[string]any{"Name": f.Name, "Shorthand": f.Shorthand, "Type": f.Value.Type(), "Default": f.DefValue,
				"Placeholder": placeholder, "Help": help, "Hidden": f.Hidden, "Inherited": c.LocalFlags().Lookup(f.Name) == nil})
		}
		c.LocalFlags().VisitAll(add)
		c.InheritedFlags().VisitAll(add)
		described := map[string]any{"Path": c.CommandPath(), "Aliases": c.Aliases, "Flags": flags,
			"Usage": c.UseLine(), "Short": c.Short, "Long": c.Long, "Example": c.Example, "Hidden": c.Hidden}
		if c.RunE != nil {
			pc := reflect.ValueOf(c.RunE).Pointer()
			described["File"], described["Line"] = goruntime.FuncForPC(pc).FileLine(pc)
		}
		all = append(all, described)
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(%s())
	if err := json.NewEncoder(os.Stdout).Encode(all); err != nil {
		panic(err)
	}
	os.Exit(0)
}
`

// A program is a built executable with its commands.
type program struct {
	executable string
	commands   []command
}

// A command is what commandDumperSource prints about a cobra command.
type command struct {
	Path    string
	Aliases []string
	Flags   []commandFlag
	File    string // File and Line are where its RunE function begins.
	Line    int

	Usage, Short, Long, Example string // the parts of its help text
	Hidden                      bool
}

// A commandFlag is what commandDumperSource prints about a flag.
type commandFlag struct {
	Name, Shorthand, Type, Default string
	Placeholder                    string // what the help shows for the flag's value; empty if it needs none
	Help                           string
	Hidden                         bool
	Inherited                      bool // defined by a parent command
}

// buildPrograms links the programs on its first call, and returns them by name.
func (t *sourceTree) buildPrograms() (map[string]*program, error) {
	if len(t.programs) == len(rootConstructors) {
		return t.programs, nil
	}
	overlay := filepath.Join(t.tempDir, "overlay.json")
	args := []string{"build", "-overlay", overlay, "-ldflags", "-s -w", "-o", t.tempDir + "/"}
	replace := map[string]string{}
	for name, constructor := range rootConstructors {
		file := filepath.Join(t.tempDir, name+".go")
		if err := os.WriteFile(file, fmt.Appendf(nil, commandDumperSource, constructor), 0o600); err != nil {
			return nil, err
		}
		replace[filepath.Join(t.root, "cmd", name, "zz_describe.go")] = file
		args = append(args, "./cmd/"+name)
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return nil, err
	}
	if _, err := t.goCommand(args...); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(rootConstructors)) {
		p := &program{executable: filepath.Join(t.tempDir, name)}
		c := exec.Command(p.executable)
		c.Env, c.Stderr = []string{"COMPAT_DESCRIBE=1"}, os.Stderr
		out, err := c.Output()
		if err == nil {
			err = json.Unmarshal(out, &p.commands)
		}
		if err != nil {
			return nil, fmt.Errorf("list the commands of %s: %w", name, err)
		}
		t.programs[name] = p
	}
	return t.programs, nil
}

// commandsAndFlags lists every command with its aliases, and every flag with its type, default and shorthand.
func commandsAndFlags(tree *sourceTree, _ features) (features, error) {
	programs, err := tree.buildPrograms()
	if err != nil {
		return nil, err
	}
	out := features{}
	for _, p := range programs {
		for _, c := range p.commands {
			out.add(c.Path, "command")
			for _, alias := range c.Aliases {
				out.add(c.Path, "alias %s", alias)
			}
			for _, f := range c.Flags {
				out.add(c.Path, "--%s %s, default %q", f.Name, f.Type, f.Default)
				if f.Shorthand != "" {
					out.add(c.Path, "-%s is --%s", f.Shorthand, f.Name)
				}
			}
		}
	}
	return out, nil
}
