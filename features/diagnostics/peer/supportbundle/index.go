package supportbundle

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
)

// The states of a path in the index.
const (
	stateMissing   = "missing"
	stateWithheld  = "withheld"
	stateTruncated = "truncated"
)

const (
	reasonSizeLimit = "the size limit was reached"
	reasonWithheld  = "it could hold secret values that this peer cannot read; see --allow-partial-redaction"
)

// index records what the bundle lacks. It is safe for concurrent use.
type index struct {
	redactor *redact.Redactor

	mu           sync.Mutex
	linesByState map[string][]string
}

func (x *index) add(state, path, reason string) {
	line := fmt.Sprintf("%-9s  %s: %s\n", state, path, printable(x.redactor, reason))
	x.mu.Lock()
	defer x.mu.Unlock()
	x.linesByState[state] = append(x.linesByState[state], line)
}

// lacksClusterData reports whether anything is missing that is not the file of a host.
func (x *index) lacksClusterData() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.ContainsFunc(x.linesByState[stateMissing], func(line string) bool {
		return !strings.HasPrefix(strings.TrimLeft(strings.TrimPrefix(line, stateMissing), " "), "hosts/")
	})
}

// totals returns the number of paths in each state.
func (x *index) totals() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return fmt.Sprintf("%d missing, %d withheld, %d truncated", len(x.linesByState[stateMissing]), len(x.linesByState[stateWithheld]), len(x.linesByState[stateTruncated]))
}

// format lists the paths. It stops after the line that exceeds limit.
func (x *index) format(limit int) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	var out strings.Builder
	for _, state := range []string{stateMissing, stateWithheld, stateTruncated} {
		slices.Sort(x.linesByState[state])
		for _, line := range x.linesByState[state] {
			if out.Len() > limit {
				return out.String() + "The rest of this list exceeds the size limit.\n"
			}
			out.WriteString(line)
		}
	}
	return out.String()
}

// printable turns a message, which may come from another host, into one short line without secrets.
func printable(redactor *redact.Redactor, message string) string {
	return fmt.Sprintf("%.600s", health.Printable(redactor.Text(message)))
}
