package upkeep

import (
	"regexp"
	"slices"
	"strings"
)

// stackLine is what the Go runtime prints below the reason of a crash.
var stackLine = regexp.MustCompile(`^(\s*\S+\.(go|s):\d+( .*)?|goroutine \d+ .*|created by .*|\S+\(.*\)|\w+ +0x[0-9a-f]+|)$`)

// lastWords is the part of a unit's journal that tells why it does not serve. Of one that has ended that is not the
// journal's end: there systemd has started it again, and the next run has not come to the fault yet.
func lastWords(journal, unit string, ended bool) string {
	lines := slices.DeleteFunc(strings.Split(journal, "\n"), stackLine.MatchString)
	if ended {
		for i, l := range slices.Backward(lines) {
			if strings.HasPrefix(l, unit+": Scheduled restart job") {
				lines = lines[:i]
				break
			}
		}
	}
	return tail(strings.Join(lines, "\n"), 8)
}
