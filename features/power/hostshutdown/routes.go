// Package hostshutdown has the route with which a peer switches off a host that has no BMC.
package hostshutdown

import "github.com/tripod-cluster/tripod/internal/hostapi"

// Route shuts down one host that has Wake-on-LAN. A 4xx status means that the host stays on.
var Route = hostapi.Define[Request, hostapi.None](hostapi.Spec{
	Method: "POST", Path: "/poweroff", Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized, Errors: hostapi.TextConflict,
})

// Request has the host's current boot ID, and the address of the interface that will wake it.
type Request struct {
	BootID string `query:"bootID"`
	MAC    string `query:"mac"`
}
