package layout

import (
	"strings"
	"testing"
)

func pkg(doc, body string) string { return "// Package " + doc + "\npackage x\n" + body }

func imports(paths ...string) string {
	s := "package x\n\nimport (\n"
	for _, p := range paths {
		s += "\t_ \"" + p + "\"\n"
	}
	return s + ")\n"
}

// TestRulesCanFail shows each rule on a tree that it lets pass and on one that it refuses.
func TestRulesCanFail(t *testing.T) {
	must := func(f func(tree) ([]string, error)) func(tree) []string {
		return func(tr tree) []string {
			bad, err := f(tr)
			if err != nil {
				return []string{err.Error()}
			}
			return bad
		}
	}
	packages := must(checkPackages)
	advice := must(func(tr tree) ([]string, error) { return checkAdvice(tr, "d") })
	hosts := func(tr tree) []string { return checkTraces(tr, []string{"proxy.example.net"}) }
	for name, c := range map[string]struct {
		rule func(tree) []string
		tree tree
		want string // part of the one complaint; empty: none
	}{
		"a file that is not Go": {packages, tree{"store/a.go": "pakage x"}, "parse"},

		"a package comment":             {packages, tree{"x/a.go": pkg("x is a thing.", "")}, ""},
		"a command's comment":           {packages, tree{"cmd/d/main.go": "// Command d runs.\npackage main\n"}, ""},
		"no package comment":            {packages, tree{"x/a.go": "package x\n", "x/b.go": "package x\n"}, "x has no package comment"},
		"a comment of something else":   {packages, tree{"x/a.go": "// Copyright.\npackage x\n"}, "no package comment"},
		"a comment on the outside test": {packages, tree{"x/a.go": "package x\n", "x/a_test.go": "// Package x_test is.\npackage x_test\n"}, "no package comment"},
		"a vague package":               {packages, tree{"x/util/a.go": "// Package util is.\npackage util\n"}, "says nothing"},
		"a vague folder":                {packages, tree{"common/x/a.go": pkg("x is.", "")}, "says nothing"},
		"a name that has a vague end":   {packages, tree{"etcdutil/a.go": "// Package etcdutil is.\npackage etcdutil\n"}, ""},
		"a long file":                   {packages, tree{"x/a.go": pkg("x is.", strings.Repeat("// more\n", maxLines))}, "split it by idea"},
		"a long file that is made":      {packages, tree{"x/zz_a.go": pkg("x is.", strings.Repeat("// more\n", maxLines))}, ""},

		"a host name":    {hosts, tree{"docs/a.md": "one\ntwo https://proxy.example.net/x"}, "docs/a.md:2 names"},
		"no host name":   {hosts, tree{"docs/a.md": "https://example.net/x"}, ""},
		"a strict shell": {checkScripts, tree{"x/run": "#!/bin/bash\n# run\nset -euo pipefail\n"}, ""},
		"a lax shell":    {checkScripts, tree{"x/run": "#!/bin/sh\nset -e\n"}, "x/run does not begin with set -eu"},
		"no set at all":  {checkScripts, tree{"x/run.sh": "echo\n"}, "set -eu"},
		"set in a text":  {checkScripts, tree{"x/run": "#!/usr/bin/env bash\necho set -eu\n"}, "set -eu"},
		"a maintainer's": {checkScripts, tree{"packaging/deb/p.prerm": "#!/bin/sh\nset -e\n"}, ""},
		"a lax one's":    {checkScripts, tree{"packaging/deb/p.prerm": "#!/bin/sh\n"}, "set -e"},
		"another mark":   {checkScripts, tree{"x/rules": "#!/usr/bin/make -f\n"}, ""},

		"drawn input":        {checkSeeds, tree{"x/a_test.go": imports("pgregory.net/rapid"), "x/b_test.go": "var _ = " + seeded}, ""},
		"a clock as seed":    {checkSeeds, tree{"x/a_test.go": "seed := uint64(time.Now().UnixNano())"}, "seed from the clock"},
		"other draws always": {checkSeeds, tree{"x/a_test.go": imports("pgregory.net/rapid"), "y/b_test.go": "var _ = " + seeded}, "x has tests that draw"},

		"a link":               {checkLinks, tree{"docs/a.md": "[x](b.md#part) [y](../x) [z](https://e.net)", "docs/b.md": "", "x/y": ""}, ""},
		"a dead link":          {checkLinks, tree{"docs/a.md": "[x](c.md)"}, "links to c.md"},
		"a target":             {checkMakeTargets, tree{"Makefile": "up: repo ## go\n", "a.md": "`make up`"}, ""},
		"no target":            {checkMakeTargets, tree{"Makefile": "up: repo ## go\nX := up\n", "a.md": "`make fly`"}, "make fly"},
		"no target in a block": {checkMakeTargets, tree{"Makefile": "up: repo\n", "a.md": "text\n\n    make fly\n"}, "make fly"},
		"a test":               {checkTestNames, tree{"x/a_test.go": "func TestAll(t *testing.T) {", "a.md": "TestAll, Testing"}, ""},
		"no test":              {checkTestNames, tree{"x/a_test.go": "func TestAll(t *testing.T) {", "a.md": "TestNone"}, "the test TestNone"},
		"a message":            {checkMessages, tree{"x/a.go": `"port %d is \"in use\" by %s"`, "docs/troubleshoot/troubleshooting.md": "| it says | x |\n|---|---|\n| port … is \"in use\" by … | y |\n"}, ""},
		"no message":           {checkMessages, tree{"x/a.go": `"port %d is free"`, "docs/troubleshoot/troubleshooting.md": "| it says | x |\n|---|---|\n| port … is taken | y |\n"}, `explains "is taken"`},
		"no message, a table":  {checkMessages, tree{"docs/troubleshoot/troubleshooting.md": "| it says | x |\n\n| symptom | x |\n|---|---|\n| slow | y |\n"}, ""},
		"a folder on the map":  {checkMap, tree{"x/a.go": "", "ARCHITECTURE.md": "| `x/` |"}, ""},
		"a folder off the map": {checkMap, tree{"x/a.go": "", "ARCHITECTURE.md": "x is here"}, "nothing of x/"},

		"advice":          {advice, tree{"cmd/d/main.go": commands, "a.go": "run `d go --fast`, or d fly"}, ""},
		"advice for none": {advice, tree{"cmd/d/main.go": commands, "a.md": "run `d fly`"}, "tells to run `d fly`"},
	} {
		bad := c.rule(c.tree)
		switch {
		case c.want == "" && len(bad) > 0:
			t.Errorf("%s is refused: %v", name, bad)
		case c.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], c.want)):
			t.Errorf("%s: got %q, want one complaint with %q", name, bad, c.want)
		}
	}
}

const commands = `package main

func root() {
	c := &cobra.Command{Use: "d"}
	c.PersistentFlags().String("config", "x", "file")
	s := &cobra.Command{Use: "go THING"}
	s.Flags().BoolVarP(&fast, "fast", "f", false, "fast")
}
`

func TestTracesAreHostsAndFolders(t *testing.T) {
	got := traces([]string{"https://proxy.example.net/mod,direct", "off", "/home/x/modules"}, "/home/x/src")
	if want := "proxy.example.net /home/x/modules /home/x/src/ /home/x/shared"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := traces(nil, "/src"); len(got) != 0 {
		t.Errorf("a short folder is looked for: %q", got)
	}
}
