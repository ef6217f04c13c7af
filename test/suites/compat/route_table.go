package main

import (
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
	_ "github.com/tripod-cluster/tripod/test/harness/access" // It links every row of the route table.
)

// splitPatterns maps the released patterns without a method, and the released prefixes, to the rows that replace them.
var splitPatterns = map[feature][]string{
	{"controlplane", "/v1/applications"}:            {"GET /v1/applications", "POST /v1/applications"},
	{"controlplane", "/tripod/v1/fencing/lease"}:    {"POST /tripod/v1/fencing/lease"},
	{"controlplane", "/tripod/v1/fencing/suspects"}: {"POST /tripod/v1/fencing/suspects"},
	{"controlplane", "/tripod/v1/poweroff"}:         {"POST /tripod/v1/poweroff"},
	{"controlplane", "/tripod/v1/join"}:             {"POST /tripod/v1/join"},
	{"controlplane", "/tripod/v1/authorities"}:      {"GET /tripod/v1/authorities"},
	{"controlplane", "/tripod/v1/upkeep"}:           {"GET /tripod/v1/upkeep", "POST /tripod/v1/upkeep"},
	// The releases also record each route below these prefixes.
	{"supply", "/tripod/v1/supply/"}:      {"GET /tripod/v1/supply/status"},
	{"noded", "POST /operations/doctor/"}: {"POST /operations/doctor/start"},
}

// tableRoutes returns the patterns of the route table that is linked into this program, by the component that serves them.
func tableRoutes() features {
	out := features{}
	for _, row := range hostapi.Table(^hostapi.Listener(0)) {
		component := "noded"
		if name, ok := strings.CutPrefix(row.Path, "/tripod/v1/supply/"); ok && name != "" {
			component = "supply"
		} else if row.Listener&(hostapi.AdminSocket|hostapi.PeerAPI) != 0 {
			component = "controlplane"
		}
		out.add(component, "%s", row.Pattern())
	}
	for released, rows := range splitPatterns {
		if !slices.ContainsFunc(rows, func(row string) bool { return !out[feature{released.section, row}] }) {
			out[released] = true
		}
	}
	return out
}
