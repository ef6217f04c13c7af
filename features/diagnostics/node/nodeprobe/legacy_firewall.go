package nodeprobe

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

var (
	savedDropRule   = regexp.MustCompile(`(?m)^\[(\d+):\d+\] (-A (\S+) (?:.* )?-j (?:DROP|REJECT))`)
	savedDropPolicy = regexp.MustCompile(`(?m)^:(\S+) DROP \[(\d+):`)
)

// readLegacyDropCounters returns how many packets each rule and policy of other programs in iptables-legacy has dropped, by
// its description.
func readLegacyDropCounters(ctx context.Context) (map[string]uint64, error) {
	counters := map[string]uint64{}
	add := func(description, packets string) {
		n, _ := strconv.ParseUint(packets, 10, 64) // The patterns admit only digits.
		counters[description] += n
	}
	for _, ip := range []string{"ip", "ip6"} {
		tables, _ := os.ReadFile("/proc/thread-self/net/" + ip + "_tables_names") // The file is absent without the kernel module.
		for _, table := range strings.Fields(string(tables)) {
			saved, err := hosttool.Tool{Name: ip + "tables-legacy-save", Package: "iptables"}.Run(ctx, "-c", "-t", table)
			if err != nil {
				return nil, err
			}
			for _, match := range savedDropRule.FindAllStringSubmatch(saved, -1) {
				if !isOwnChain(match[3]) {
					add(fmt.Sprintf("the rule `%stables-legacy -t %s %s`", ip, table, match[2]), match[1])
				}
			}
			for _, match := range savedDropPolicy.FindAllStringSubmatch(saved, -1) {
				add(fmt.Sprintf("the policy DROP of the %stables-legacy chain %s %s", ip, table, match[1]), match[2])
			}
		}
	}
	return counters, nil
}
