package fencingapi

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// SettingsRoute returns the stored settings with their defaults, also while fencing is disabled.
var SettingsRoute = hostapi.Define[hostapi.None, FencingRequest](hostapi.Spec{
	Method: "GET", Path: FencingPath + "/settings", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
})

// LimitFor returns how many of so many nodes may be fenced. A percentage is rounded down, but allows at least one.
func LimitFor(maxFenced string, nodes int) (int, error) {
	digits, percent := strings.CutSuffix(maxFenced, "%")
	n, err := strconv.Atoi(digits)
	switch {
	case err != nil || n < 1 || percent && n > 100:
		return 0, fmt.Errorf("%q is not valid: use a positive number of nodes, or a percentage from 1%% to 100%%", maxFenced)
	case percent:
		return max(1, nodes*n/100), nil
	}
	return n, nil
}

// ParseLeaseTime returns the lease time in seconds, or 0 for an empty text.
func ParseLeaseTime(text string) (int, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < fencing.Duration || d > fencing.MaxLeaseTime || d%time.Second != 0 {
		return 0, fmt.Errorf("%q is not valid: use whole seconds from %v to %.0fs", text, fencing.Duration, fencing.MaxLeaseTime.Seconds())
	}
	return int(d.Seconds()), nil
}
