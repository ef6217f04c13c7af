package sitepower

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes at which a Sequence is served.
var (
	NodeRoute = hostapi.Define[Request, Status](hostapi.Spec{
		Method: "POST", Path: "/operations/poweroff", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxRequestBytes: 16 << 10,
	})
	PeerRoute = hostapi.Define[Request, Status](hostapi.Spec{
		Method: "POST", Path: "/tripod/v1/poweroff", Listener: hostapi.PeerAPI, Caller: hostapi.Peers, MaxRequestBytes: 16 << 10,
	})
)

// Request starts, advances or cancels a host's Sequence.
type Request struct {
	// DryRun makes the host respond without changing anything.
	DryRun bool `json:"dryRun,omitempty"`
	// Cancel ends the sequence. The host then ignores the IDs of this request and of all earlier ones.
	Cancel bool `json:"cancel,omitempty"`
	// IDs identifies the commands that the request belongs to.
	IDs []string `json:"ids"`
	// Phase is the last phase that may start now.
	Phase Phase `json:"phase"`
	// Schedule is in nanoseconds from the time of the request.
	Schedule Schedule `json:"schedule"`
	Host     Host     `json:"host"`
}

// Host tells a node how its host is powered off.
type Host struct {
	// IsPeer delays the power-off from the phase Nodes to the phase Peers.
	IsPeer bool `json:"isPeer,omitempty"`
	// WakeOnLAN is the MAC address for which Wake-on-LAN is enabled first, if any.
	WakeOnLAN string `json:"wakeOnLAN,omitempty"`
}

func (r Request) validate() error {
	if len(r.IDs) == 0 || r.Phase < 0 || r.Phase >= PhaseCount || r.Schedule == (Schedule{}) ||
		!slices.IsSorted(r.Schedule[:]) || r.Schedule[PhaseCount] > maxDeadline {
		return errors.New("the power-off request needs an ID, a known phase and a schedule of at most 2h")
	}
	return nil
}

// Status is the state of a Sequence, and the response to a Request.
type Status struct {
	// IDs is empty if no power-off is in progress.
	IDs []string `json:"ids,omitempty"`
	// Phase is the last phase that was released or has become due.
	Phase Phase `json:"phase"`
	// Next is the first phase that the host has not completed.
	Next Phase `json:"next"`
	// Schedule is in nanoseconds from now.
	Schedule Schedule `json:"schedule"`
	// Problems has the errors of the completed phases.
	Problems []string `json:"problems,omitempty"`
}

// Active reports whether a power-off is in progress.
func (s Status) Active() bool { return len(s.IDs) > 0 }

// Serve handles NodeRoute and PeerRoute.
func (s *Sequence) Serve(_ context.Context, request Request) (Status, error) {
	if err := s.Apply(request); err != nil {
		return Status{}, hostapi.WithStatus(http.StatusBadRequest, err)
	}
	return s.Status(), nil
}
