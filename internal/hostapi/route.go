package hostapi

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Listener is a set of the sockets on which the daemons serve routes.
type Listener uint

// The listeners. Only root and the daemon's user can open those in LocalSockets.
const (
	AdminSocket   Listener = 1 << iota // controld's Unix socket
	NodeSocket                         // noded's Unix socket
	FencingSocket                      // the fencing agent's Unix socket
	PeerAPI                            // a peer's Kubernetes API port
	KubeletAPI                         // a node's kubelet port
	WitnessPort                        // the fencing agent's TCP port

	LocalSockets = AdminSocket | NodeSocket | FencingSocket
)

// Caller says who may call a route over the network. The listener enforces it.
type Caller int

// The callers.
const (
	LocalRoot  Caller = iota // nobody: the route is only on local sockets
	Peers                    // the cluster's peers
	Nodes                    // the cluster's nodes
	Authorized               // any user whom the Kubernetes authorizer allows
	Anonymous                // anybody who reaches a peer's API port; the handler checks any credentials
)

// StoreNeed is the state that a peer's store must reach before a request is handled.
type StoreNeed int

// The needs. A route on the admin socket must state one.
const (
	NeedsNothing     StoreNeed = iota + 1 // The route works during an outage, or makes its own check.
	NeedsLoadedStore                      // The store has caught up once since controld started.
	NeedsQuorum                           // The store is current.
)

// NotRecorded is the Timeline of a request that changes nothing, comes from a timer, or records its own entries.
const NotRecorded = "-"

// Spec is a row of the table, without its types.
type Spec struct {
	// Method and Path form a pattern of http.ServeMux. An empty Method serves every method, and is called with GET.
	Method, Path string
	Listener     Listener
	Caller       Caller
	Store        StoreNeed
	// NodeRole names the ClusterRole that the API server creates to grant a route on PeerAPI to all nodes.
	NodeRole string
	// Timeline describes a successful request on the admin socket, and may contain the wildcards of Path. Every method
	// except GET must state it.
	Timeline string
	// DryRun states that the handler changes nothing if IsDryRun reports true.
	DryRun bool
	// Timeout bounds the context of a function given to Handle. By default, only the caller does.
	Timeout time.Duration
	// Stream marks a long-running request, which is exempt from the API server's request timeout.
	Stream bool
	// OptionalBody makes an empty body stand for the zero request.
	OptionalBody bool
	// MaxRequestBytes and MaxResponseBytes limit JSON bodies. The defaults are 4 KiB and 8 MiB.
	MaxRequestBytes, MaxResponseBytes int64
	Errors                            ErrorFormat
}

// Pattern returns the row's pattern for http.ServeMux.
func (s Spec) Pattern() string { return strings.TrimSpace(s.Method + " " + s.Path) }

// Route is a row of the table.
type Route[Request, Response any] struct{ Spec }

// None is the type of an empty request or response.
type None = struct{}

// Raw is the type of a body that is not a single JSON value. Use HandleRaw and Open with it.
type Raw struct{}

var table []Spec

// Define adds a row to the table. Call it only to initialize a package-level variable. It panics if the row omits a
// decision that its listener needs.
func Define[Request, Response any](s Spec) Route[Request, Response] {
	if field := s.missingField(); field != "" {
		panic("hostapi: the route " + s.Pattern() + " does not state its " + field)
	}
	s.MaxRequestBytes = cmp.Or(s.MaxRequestBytes, 4<<10)
	s.MaxResponseBytes = cmp.Or(s.MaxResponseBytes, 8<<20)
	table = append(table, s)
	return Route[Request, Response]{s}
}

func (s Spec) missingField() string {
	switch onAdminSocket := s.Listener&AdminSocket != 0; {
	case s.Listener == 0:
		return "Listener"
	case s.Listener&^LocalSockets != 0 && s.Caller == LocalRoot:
		return "Caller"
	case onAdminSocket && s.Store == 0:
		return "Store"
	case onAdminSocket && s.Method != http.MethodGet && s.Timeline == "":
		return "Timeline"
	}
	return ""
}

// Table returns the rows that this program's packages define for any of the listeners.
func Table(listeners Listener) []Spec {
	return slices.DeleteFunc(slices.Clone(table), func(s Spec) bool { return s.Listener&listeners == 0 })
}
