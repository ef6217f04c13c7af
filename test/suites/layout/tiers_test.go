package layout

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const tierTable = "test/tiers.txt"

var (
	tierRow       = regexp.MustCompile(`^([a-z][a-z0-9-]*) +(test|ci|release|-|[1-9]\d*) +([a-z,-]+) +(-|\d+[mh]) +(\S.*)$`)
	rowReference  = regexp.MustCompile(`^(?:[A-Z_]+=(?:'[^']*'|\S*) +)*([a-z0-9-]+)$`)
	e2eSlice      = regexp.MustCompile(`SLICE=\d+/(\d+)`)
	suiteBuildTag = regexp.MustCompile(`(?m)^//go:build (.*[ (])?(cluster|system)\b`)
	sourcePath    = regexp.MustCompile(`(?:^|[ '=])((?:\./[a-z]|\.ci/|test/)[\w./-]*)`)
	suiteCall     = regexp.MustCompile(`\bmake (suite|bench) NAME=([a-z0-9-]+)`)
	// specialNeeds are the needs that are not make targets.
	specialNeeds = []string{"-", "all-deps", "history", "released", "conformance"}
)

// suite is a row of the table.
type suite struct {
	tier    string
	needs   []string
	command string
	// base is the row that this one runs with other options, if it has no command of its own.
	base string
}

// parseTiers returns the table's rows by name, and the mistakes in their form.
func parseTiers(table string) (suites map[string]suite, bad []string) {
	suites = map[string]suite{}
	for line := range strings.SplitSeq(table, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		m := tierRow.FindStringSubmatch(line)
		if m == nil {
			bad = append(bad, fmt.Sprintf("%s has the malformed row %q", tierTable, line))
			continue
		}
		if _, taken := suites[m[1]]; taken || m[1] == "build" { // .ci/all has a stage of that name.
			bad = append(bad, fmt.Sprintf("%s has the name %s twice", tierTable, m[1]))
		}
		s := suite{tier: m[2], needs: strings.Split(m[3], ","), command: m[5]}
		if reference := rowReference.FindStringSubmatch(s.command); reference != nil && m[4] == "-" {
			s.base = reference[1]
		}
		suites[m[1]] = s
	}
	return suites, bad
}

// checkShards finds the gaps in the numbers of the shards and in the slices of the end-to-end tests.
func checkShards(suites map[string]suite) (bad []string) {
	shards, commands := map[int]bool{0: true}, ""
	for _, s := range suites {
		if shard, err := strconv.Atoi(s.tier); err == nil {
			shards[shard] = true
			commands += s.command + "\n"
		}
	}
	for shard := range shards {
		if shard > 0 && !shards[shard-1] {
			bad = append(bad, fmt.Sprintf("%s has no shard %d: number the shards consecutively", tierTable, shard-1))
		}
	}
	for _, m := range e2eSlice.FindAllStringSubmatch(commands, -1) {
		count, _ := strconv.Atoi(m[1]) // The pattern matches only digits.
		for i := range count {
			if slice := fmt.Sprintf("SLICE=%d/%d", i+1, count); !strings.Contains(commands, slice) {
				bad = append(bad, fmt.Sprintf("%s has no shard with %s", tierTable, slice))
			}
		}
	}
	return bad
}

// checkReferences finds the needs, rows, packages and scripts that a row names, but that do not exist.
func checkReferences(tr tree, suites map[string]suite) (bad []string) {
	paths := map[string]bool{}
	for name := range tr {
		for ; name != "."; name = path.Dir(name) {
			paths[name] = true
		}
	}
	for name, s := range suites {
		for _, need := range s.needs {
			if !slices.Contains(specialNeeds, need) && !strings.Contains("\n"+tr["Makefile"], "\n"+need+":") {
				bad = append(bad, fmt.Sprintf("the suite %s has the unknown need %s", name, need))
			}
		}
		if base, ok := suites[s.base]; s.base != "" && (!ok || base.base != "") {
			bad = append(bad, fmt.Sprintf("the suite %s runs %s, which is not a row with a command", name, s.base))
		}
		for _, m := range sourcePath.FindAllStringSubmatch(s.command, -1) {
			named, _, _ := strings.Cut(path.Clean(m[1]), "/...")
			if !paths[named] {
				bad = append(bad, fmt.Sprintf("the suite %s names %s, which does not exist", name, named))
			}
		}
	}
	return bad
}

// checkTiers finds the suites that no tier runs. A suite is a row other than a benchmark, a package whose tests have
// the build tag cluster or system, or a folder in test/suites with a launch script.
func checkTiers(tr tree) []string {
	suites, bad := parseTiers(tr[tierTable])
	bad = slices.Concat(bad, checkShards(suites), checkReferences(tr, suites))
	inTier := map[string]bool{}
	for name, s := range suites {
		if s.tier != "-" {
			inTier[name], inTier[s.base] = true, true
		}
	}
	var commands string
	for name, s := range suites {
		switch {
		case !inTier[name] && !strings.HasPrefix(name, "bench-") && name != "vet": // lint includes vet.
			bad = append(bad, fmt.Sprintf("the suite %s is in no tier: give it one in %s", name, tierTable))
		case inTier[name] && s.base == "":
			script, _, _ := strings.Cut(s.command, " ")
			commands += " " + s.command + "\n"
			if !strings.Contains(tr[script], "-tags= ") { // The unit tests omit the tagged files of the packages that they name.
				commands += tr[script]
			}
		}
	}
	for name, text := range tr {
		dir := path.Dir(name)
		isSuite := strings.HasSuffix(name, "_test.go") && strings.Contains(text, "//go:build") && suiteBuildTag.MatchString(text) ||
			path.Base(name) == "run" && within(dir, []string{"test/suites/*"})
		if isSuite && !regexp.MustCompile(`(\./|\s)`+regexp.QuoteMeta(dir)+`(/run)?[\s,)]`).MatchString(commands) {
			bad = append(bad, fmt.Sprintf("the suite in %s is in no tier: run it from a row of %s", dir, tierTable))
		}
	}
	slices.Sort(bad)
	return slices.Compact(bad)
}

// checkSuiteNames finds the pages, comments and messages that name a suite or a benchmark that the table lacks.
func checkSuiteNames(tr tree) (bad []string) {
	suites, _ := parseTiers(tr[tierTable]) // checkTiers reports the mistakes.
	prefixes := map[string]string{"bench": "bench-"}
	for _, name := range tr.names("") {
		if name == tierTable || name == "test/suites/layout/tiers_test.go" || !strings.Contains(tr[name], " NAME=") {
			continue
		}
		for _, m := range suiteCall.FindAllStringSubmatch(tr[name], -1) {
			if _, ok := suites[prefixes[m[1]]+m[2]]; !ok {
				bad = append(bad, fmt.Sprintf("%s says `%s`, which %s does not have", name, m[0], tierTable))
			}
		}
	}
	return bad
}

func TestTiers_RunEverySuite(t *testing.T) { holds(t, checkTiers(checkout(t)), nil) }

func TestTiers_HaveEverySuiteThatIsNamed(t *testing.T) { holds(t, checkSuiteNames(checkout(t)), nil) }

func TestTiers_OmissionsAreFound(t *testing.T) {
	const (
		row    = "a 1 repo,history 1m ./test/ab\n"
		tagged = "//go:build cluster\n"
	)
	for want, change := range map[string]tree{
		"the suite b is in no tier":  {tierTable: row + "b - - 1m ./test/ab\n"},
		"test/a is in no tier":       {"test/a/a_test.go": tagged},
		"test/ab is in no tier":      {tierTable: "a 1 - - .ci/unit\n", ".ci/unit": "go test -tags= ./test/ab\n"},
		"suites/b is in no tier":     {"test/suites/b/run": ""},
		"unknown need fleet":         {tierTable: row + "b 1 fleet - a\n"},
		"runs c, which is not a row": {tierTable: row + "b 1 - - RUN='x y' c\n"},
		"names test/gone":            {tierTable: row + "b 1 - - RACE=./test/gone/... a\n"},
		"no shard 2":                 {tierTable: row + "b 3 - - a\n"},
		"name a twice":               {tierTable: row + row},
		"malformed":                  {tierTable: row + "b nightly - - a\n"},
		"no shard with SLICE=2/2":    {tierTable: row + "b 1 - - SLICE=1/2 a\n"},
		"says `make bench NAME=a`":   {"a.md": "make suite NAME=a, make bench NAME=a"},
	} {
		tr := tree{"Makefile": "repo: deb\n", tierTable: row, "test/ab/a_test.go": tagged}
		maps.Copy(tr, change)
		if got := append(checkTiers(tr), checkSuiteNames(tr)...); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want one complaint with %q", got, want)
		}
	}
}
