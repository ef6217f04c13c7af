package access

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	_ "github.com/tripod-cluster/tripod/cmd/controld/daemon" // The daemons import every package that defines a row.
	_ "github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// AllRoutes returns the listed routes, and one for each row of the route table whose path is not listed.
func (l Listener) AllRoutes() []Route {
	listed := slices.Concat(slices.Collect(maps.Values(l.Routes))...)
	var derived []Route
	for _, row := range hostapi.Table(l.Table) {
		if !slices.ContainsFunc(listed, func(r Route) bool { return PathOf(r.Pattern) == row.Path }) {
			derived = append(derived, Route{Pattern: row.Pattern(), Want: expectedStatuses(l.Table, row)})
		}
	}
	return append(listed, derived...)
}

// PathOf returns a pattern without its method.
func PathOf(pattern string) string { return pattern[strings.Index(pattern, " ")+1:] }

// expectedStatuses derives the responses from the row's caller. None of the identities is a peer.
func expectedStatuses(listener hostapi.Listener, row hostapi.Spec) Statuses {
	served := http.StatusOK
	if row.Method == http.MethodPost {
		served = http.StatusBadRequest // The test sends no valid request.
	}
	switch {
	case listener&hostapi.LocalSockets != 0:
		return all(Refused)
	case listener == hostapi.WitnessPort && row.Caller == hostapi.Nodes:
		return witness(served)
	case listener == hostapi.WitnessPort:
		return witness(http.StatusForbidden)
	case listener == hostapi.KubeletAPI && row.Caller == hostapi.Peers:
		return all(http.StatusUnauthorized)
	case row.Caller == hostapi.Peers, row.Path == sitebackup.GatewayPath: // The node runs no backup job.
		return authenticated(http.StatusForbidden)
	case row.Caller == hostapi.Nodes:
		return node(served)
	case row.Caller == hostapi.Anonymous:
		return all(served)
	case row.NodeRole != "":
		return nodeAndAdmin(served)
	}
	return admin(served)
}
