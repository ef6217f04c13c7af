// Package notify decides which of the site's warnings people are told of, and when. It does no I/O. Package channel
// sends the messages, and package peer connects both to the health checks and the store.
package notify

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of `controld notify`.
var (
	StatusRoute = hostapi.Define[hostapi.None, Status](hostapi.Spec{
		Method: "GET", Path: "/v1/notify", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	// TestRoute sends a message from this peer on each channel.
	TestRoute = hostapi.Define[hostapi.None, []TestResult](hostapi.Spec{
		Method: "POST", Path: "/v1/notify/test", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded, OptionalBody: true,
	})
	// SilenceRoute adds a silence, or replaces the one with the same selector.
	SilenceRoute = hostapi.Define[SilenceRequest, Silence](hostapi.Spec{
		Method: "POST", Path: "/v1/notify/silence", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Silenced a warning",
	})
	UnsilenceRoute = hostapi.Define[Selector, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/notify/unsilence", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Ended the silence of a warning",
	})
)

// Channel is a way to send messages.
type Channel string

// The channels.
const (
	Mail    Channel = "mail"
	Webhook Channel = "webhook"
	Syslog  Channel = "syslog"
)

// Status is what `controld notify -o json` prints.
type Status struct {
	Channels []ChannelStatus `json:"channels"`
	// Undelivered has the site's waiting messages, and those of this peer about a lost quorum.
	Undelivered []QueuedMessage `json:"undelivered"`
	Silences    []Silence       `json:"silences"`
}

// ChannelStatus describes a configured channel.
type ChannelStatus struct {
	Channel Channel `json:"channel"`
	Waiting int     `json:"waiting"`
	Failure
}

// TestResult has an Error and a NextStep if the channel did not take the message.
type TestResult struct {
	Channel  Channel `json:"channel"`
	Error    string  `json:"error,omitempty"`
	NextStep string  `json:"nextStep,omitempty"`
}

// SilenceRequest has a duration, so that the silence is measured on the peer's clock.
type SilenceRequest struct {
	Selector
	For time.Duration `json:"for"`
}
