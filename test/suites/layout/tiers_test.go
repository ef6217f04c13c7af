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
	tierRow        = regexp.MustCompile(`^(test|release|[1-9]\d*) +([a-z0-9-]+) +(?:-|history) +([a-z0-9-]+)(?: [A-Z_]+=\S+)*$`)
	e2eSlice       = regexp.MustCompile(`SLICE=\d+/(\d+)`)
	suiteBuildTag  = regexp.MustCompile(`(?m)^//go:build (.*[ (])?(cluster|system)\b`)
	makeAssignment = regexp.MustCompile(`(?m)^([A-Z_]+) [:?]?= (.*)`)
	makeRule       = regexp.MustCompile(`(?m)^([a-z0-9-]+):.* ## .*((?:\n\t.*)*)`)
)

// makeRecipes returns the recipe of each documented target, with its variables expanded, and the targets that
// `make help` lists as suites.
func makeRecipes(makefile string) (recipes map[string]string, suites []string) {
	makefile = strings.ReplaceAll(makefile, "\\\n", "")
	// Variables refer to earlier ones, so the last is expanded first.
	for _, m := range slices.Backward(makeAssignment.FindAllStringSubmatch(makefile, -1)) {
		makefile = strings.ReplaceAll(makefile, "$("+m[1]+")", m[2])
	}
	recipes = map[string]string{}
	for section := range strings.SplitSeq(makefile, "\n##@ ") {
		for _, m := range makeRule.FindAllStringSubmatch(section, -1) {
			recipes[m[1]] = m[2] + "\n"
			if strings.HasPrefix(section, "Suites") {
				suites = append(suites, m[1])
			}
		}
	}
	return recipes, suites
}

// parseTiers returns the make targets that the table runs, and the mistakes in it.
func parseTiers(table string) (targets, bad []string) {
	stages := map[string]bool{"build": true}
	lastShard := 0
	for line := range strings.SplitSeq(table, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		m := tierRow.FindStringSubmatch(line)
		if m == nil {
			bad = append(bad, fmt.Sprintf("%s has the malformed row %q", tierTable, line))
			continue
		}
		if shard, err := strconv.Atoi(m[1]); err == nil {
			if shard != lastShard && shard != lastShard+1 {
				bad = append(bad, fmt.Sprintf("%s has shard %d after shard %d: number them consecutively", tierTable, shard, lastShard))
			}
			lastShard = shard
		}
		if stages[m[2]] {
			bad = append(bad, fmt.Sprintf("%s has the stage %s twice", tierTable, m[2]))
		}
		stages[m[2]] = true
		targets = append(targets, m[3])
	}
	for _, m := range e2eSlice.FindAllStringSubmatch(table, -1) {
		count, _ := strconv.Atoi(m[1]) // The pattern matches only digits.
		for i := range count {
			if slice := fmt.Sprintf("SLICE=%d/%d", i+1, count); !strings.Contains(table, slice) {
				bad = append(bad, fmt.Sprintf("%s has no row with %s", tierTable, slice))
			}
		}
	}
	return targets, bad
}

// checkTiers finds the suites that no tier runs. A suite is a make target under a "Suites" heading, a package whose
// tests have the build tag cluster or system, or a folder in test with a launch script.
func checkTiers(tr tree) []string {
	recipes, suites := makeRecipes(tr["Makefile"])
	targets, bad := parseTiers(tr[tierTable])
	var commands string
	for _, target := range targets {
		recipe, ok := recipes[target]
		if !ok {
			bad = append(bad, fmt.Sprintf("%s runs the unknown target %s", tierTable, target))
		}
		if !strings.Contains(recipe, "-tags= ") { // The unit tests omit the tagged files of the packages that they name.
			commands += recipe
		}
	}
	for _, suite := range suites {
		if !slices.Contains(targets, suite) {
			bad = append(bad, fmt.Sprintf("the target %s is in no tier: add it to %s", suite, tierTable))
		}
	}
	for name, text := range tr {
		dir := path.Dir(name)
		isSuite := strings.HasSuffix(name, "_test.go") && strings.Contains(text, "//go:build") && suiteBuildTag.MatchString(text) ||
			path.Base(name) == "run" && within(dir, []string{"test/*", "test/suites/*"})
		if isSuite && !regexp.MustCompile(`(\./|[\s@])`+regexp.QuoteMeta(dir)+`(/run)?[\s,)]`).MatchString(commands) {
			bad = append(bad, fmt.Sprintf("the suite in %s is in no tier: run it from a target that %s lists", dir, tierTable))
		}
	}
	slices.Sort(bad)
	return slices.Compact(bad)
}

func TestTiers_RunEverySuite(t *testing.T) { holds(t, checkTiers(checkout(t)), nil) }

func TestTiers_OmissionsAreFound(t *testing.T) {
	const (
		makefile = "A := ./test/ab\n##@ Suites\na: ## help\n\t@$(call suite,$(A),1m)\n"
		row      = "1 a - a\n"
		tagged   = "//go:build cluster\n"
	)
	for want, change := range map[string]tree{
		"the target b is in no tier":  {"Makefile": makefile + "b: ## help\n"},
		"test/a is in no tier":        {"test/a/a_test.go": tagged},
		"test/ab is in no tier":       {"Makefile": "a: ## help\n\tgo test -tags= ./test/ab\n"},
		"test/scripted is in no tier": {"test/scripted/run": ""},
		"suites/b is in no tier":      {"test/suites/b/run": ""},
		"unknown target b":            {tierTable: row + "1 b - b\n"},
		"shard 3 after shard 1":       {tierTable: row + "3 b - a\n"},
		"stage a twice":               {tierTable: row + row},
		"malformed":                   {tierTable: row + "nightly b - a\n"},
		"no row with SLICE=2/2":       {tierTable: "1 a - a SLICE=1/2\n"},
	} {
		tr := tree{"Makefile": makefile, tierTable: row, "test/ab/a_test.go": tagged}
		maps.Copy(tr, change)
		if got := checkTiers(tr); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("got %q, want one complaint with %q", got, want)
		}
	}
}
