package nettest

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// RuleSet returns SplitRuleSet for the network namespace of the process.
func RuleSet(t testing.TB) []string {
	t.Helper()
	prerequisite.Programs(t, "nft")
	out, err := exec.Command("nft", "--stateless", "list", "ruleset").CombinedOutput()
	if err != nil {
		t.Fatalf("nft list ruleset: %v: %s", err, out)
	}
	return SplitRuleSet(string(out))
}

var ownership = regexp.MustCompile(` # progname .*|\n\tflags owner\n`)

// SplitRuleSet returns the tables in the output of `nft list ruleset`, sorted and without their owners.
func SplitRuleSet(listing string) (tables []string) {
	for table := range strings.SplitSeq("\n"+ownership.ReplaceAllString(listing, ""), "\ntable ") {
		if words := strings.Fields(table); len(words) > 0 {
			tables = append(tables, strings.Join(words, " "))
		}
	}
	slices.Sort(tables)
	return tables
}
