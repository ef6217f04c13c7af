// Package access is the table of the daemons' listeners and routes, with the response that each identity gets in a
// hardened cluster. test/suites/compat compares it with the source, and test/suites/security with a running host.
package access

import (
	"cmp"
	"net/http"
	"regexp"
	"strings"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Identities names the columns of Statuses.
var Identities = [...]string{"anonymous", "pod", "namespace admin", "node", "node token", "peer token", "image pusher", "cluster-admin"}

// Statuses holds an HTTP status, or Refused, for each of the Identities.
type Statuses [len(Identities)]int

// Refused means that the listener rejects the connection before it reads a request.
const Refused = -1

// Protocol says how a test talks to a listener.
type Protocol int

// The protocols of the listeners.
const (
	HTTPS Protocol = iota
	HTTP
	MutualTLS
	// UnixSocket is tried as an unprivileged user of the host, which is more than any of the Identities is.
	UnixSocket
	// DNS has the status 200 for an answer.
	DNS
	// Packets carry no credentials and have no routes.
	Packets
)

// Listener is a socket of controld or noded.
type Listener struct {
	// Socket is the type and the local address as ss prints them, with HOST for the host's address.
	Socket   string
	Protocol Protocol
	// Optional is set if a cluster of one host need not have the socket.
	Optional bool
	// Table selects the socket's rows in the route table, from which AllRoutes derives the responses.
	Table hostapi.Listener
	// Routes lists what is not in the route table, and the rows that need another request or response than the derived
	// one. They are grouped by the component that serves them (see componentOf in test/suites/compat), or by Undeclared.
	Routes map[string][]Route
}

// Undeclared groups the routes that have no pattern in the source: those of upstream's code and of other protocols.
const Undeclared = ""

// Route is one row of the table.
type Route struct {
	// Pattern is written as in the source, with * for a part that is computed.
	Pattern string
	Want    Statuses
	// Example is the request that tests the route, as "[METHOD] PATH". By default, it is Pattern with x for each wildcard.
	Example string
}

var wildcard = regexp.MustCompile(`\{\w+\}`)

// Request returns the request that tests the route.
func (r Route) Request() (method, path string) {
	request := wildcard.ReplaceAllString(cmp.Or(r.Example, r.Pattern), "x")
	if method, path, ok := strings.Cut(request, " "); ok {
		return method, path
	}
	return http.MethodGet, request
}
