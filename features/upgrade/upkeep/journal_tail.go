package upkeep

import (
	"regexp"
	"slices"
	"strings"
)

// stackTraceLinePattern matches the stack trace and register lines that the Go runtime prints after the cause of a crash.
var stackTraceLinePattern = regexp.MustCompile(`^(\s*\S+\.(go|s):\d+( .*)?|goroutine \d+ .*|created by .*|\S+\(.*\)|\w+ +0x[0-9a-f]+|)$`)

// journalTail returns the journal lines that explain why a unit is unhealthy. If the unit has restarted, these are the
// lines before the last restart, because the new process may not have reached the failure yet.
func journalTail(journal, unit string, restarted bool) string {
	lines := slices.DeleteFunc(strings.Split(journal, "\n"), stackTraceLinePattern.MatchString)
	if restarted {
		for i, l := range slices.Backward(lines) {
			if strings.HasPrefix(l, unit+": Scheduled restart job") {
				lines = lines[:i]
				break
			}
		}
	}
	return lastLines(strings.Join(lines, "\n"), 8)
}
