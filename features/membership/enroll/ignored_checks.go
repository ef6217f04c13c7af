package enroll

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// ignorableChecks are the checks whose failure leaves a complete plan and endangers no other host.
var ignorableChecks = []string{"disk-space", "networks"}

// IgnoredChecks names the preflight checks whose failures are only warnings. It implements pflag.Value.
type IgnoredChecks []string

// Set adds a comma-separated list of checks.
func (c *IgnoredChecks) Set(list string) error {
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(ignorableChecks, name) {
			return fmt.Errorf("only the checks %s can be ignored", strings.Join(ignorableChecks, " and "))
		}
		*c = append(*c, name)
	}
	return nil
}

func (c *IgnoredChecks) String() string { return strings.Join(*c, ",") }

// Type names the flag's value in the help text.
func (*IgnoredChecks) Type() string { return "strings" }

// apply turns the ignored failures in report into warnings, and returns it.
func (c *IgnoredChecks) apply(report health.Report) health.Report {
	for i, result := range report {
		if slices.Contains(*c, result.Check) {
			report[i] = result.Tolerated()
		}
	}
	return report
}
