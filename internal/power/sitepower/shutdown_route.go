package sitepower

import "github.com/tripod-cluster/tripod/internal/hostapi"

// ShutdownRoute shuts down one host that has Wake-on-LAN. A 4xx status means that the host stays on.
var ShutdownRoute = hostapi.Define[ShutdownRequest, hostapi.None](hostapi.Spec{
	Method: "POST", Path: "/poweroff", Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized, Errors: hostapi.TextConflict,
})

// ShutdownRequest has the host's current boot ID, and the address of the interface that will wake it.
type ShutdownRequest struct {
	BootID string `query:"bootID"`
	MAC    string `query:"mac"`
}
