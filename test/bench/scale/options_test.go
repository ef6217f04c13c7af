//go:build system

package scale

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

const (
	// millionSide is Tripod with one peer and 100 pods per node.
	millionSide = "million"
	// upstreamNodes is the largest size at which upstream runs.
	upstreamNodes = 1000
)

// options are the variables of `make bench NAME=scale`.
type options struct {
	sides, parts []string
	sizes        []int
	millionNodes int
	quiet        bool // The largest size is also measured with quiet nodes.
	podsPerNode  int
	bulkLoad     bool
	window       time.Duration // of a measurement
	stallTimeout time.Duration // without progress
	timeLimit    time.Duration // of a side
}

func parseOptions(getenv func(string) string) (options, error) {
	var errs []error
	value := func(name, byDefault string) string { return cmp.Or(getenv("TRIPOD_SCALE_"+name), byDefault) }
	check := func(ok bool, name, got, want string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s has the invalid value %q: use %s", name, got, want))
		}
	}
	subset := func(name string, all []string) []string {
		chosen := strings.Split(value(name, strings.Join(all, ",")), ",")
		for _, c := range chosen {
			check(slices.Contains(all, c), name, c, "one or more of "+strings.Join(all, ","))
		}
		return chosen
	}
	nodeCount := func(name, text string) int {
		n, err := strconv.Atoi(text)
		check(err == nil && n >= 3 && n <= 30_000, name, text, "a number from 3 to 30000")
		return n
	}
	duration := func(name, byDefault string) time.Duration {
		d, err := time.ParseDuration(value(name, byDefault))
		check(err == nil && d >= time.Second, name, value(name, ""), "a duration of at least 1s, such as "+byDefault)
		return d
	}
	fill := value("FILL", "store")
	check(fill == "store" || fill == "api", "FILL", fill, "store or api")
	quiet := value("QUIET", "0")
	check(quiet == "0" || quiet == "1", "QUIET", quiet, "0 or 1")
	o := options{
		sides: subset("SIDES", []string{report.Cost, report.Tripod, report.Upstream, millionSide}), parts: subset("PARTS", partNames()),
		millionNodes: nodeCount("MILLION_NODES", value("MILLION_NODES", "10000")), quiet: quiet == "1", podsPerNode: 30, bulkLoad: fill == "store",
		window: duration("WINDOW", "20s"), stallTimeout: duration("STALL", "3m"), timeLimit: duration("LIMIT", "3h"),
	}
	for size := range strings.SplitSeq(value("NODES", "10,100,1000,5000"), ",") {
		o.sizes = append(o.sizes, nodeCount("NODES", size))
	}
	o.sizes = slices.Compact(slices.Sorted(slices.Values(o.sizes)))
	return o, errors.Join(errs...)
}

// forSide returns the sizes and parts that apply to one side.
func (o options) forSide(side string) options {
	switch side {
	case report.Upstream:
		o.sizes = []int{min(slices.Max(o.sizes), upstreamNodes)}
	case report.Cost:
		o.sizes, o.parts, o.bulkLoad, o.quiet = []int{min(slices.Max(o.sizes), upstreamNodes)}, []string{"pods"}, true, false
	case millionSide:
		o.sizes, o.podsPerNode, o.bulkLoad = []int{o.millionNodes}, 100, true
		o.parts = slices.DeleteFunc([]string{"idle", "bind", "restart"}, func(part string) bool { return !slices.Contains(o.parts, part) })
	}
	return o
}

func TestParseOptions_NamesTheInvalidVariable(t *testing.T) {
	for name, value := range map[string]string{"SIDES": "ours", "PARTS": "idle,", "NODES": "100,1k", "MILLION_NODES": "0", "FILL": "quick", "QUIET": "yes", "WINDOW": "20", "STALL": "-1m"} {
		_, err := parseOptions(func(variable string) string { return map[string]string{"TRIPOD_SCALE_" + name: value}[variable] })
		if err == nil || !strings.HasPrefix(err.Error(), name+" has the invalid value") {
			t.Errorf("%s=%s: got %v, want an error about %[1]s", name, value, err)
		}
	}
}
