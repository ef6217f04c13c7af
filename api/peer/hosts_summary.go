package peer

import (
	"fmt"
	"strings"
)

// SummarizeHosts names the first few hosts and counts the others.
func SummarizeHosts(hosts []string) string {
	const shown = 6
	if len(hosts) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(hosts[:shown], ", "), len(hosts)-shown)
	}
	return strings.Join(hosts, ", ")
}
