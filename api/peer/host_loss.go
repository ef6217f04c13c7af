package peer

// HostLossStatus warns of hosts whose loss would stop something that has more than one replica. It does not affect the
// exit code of `controld status`.
type HostLossStatus struct {
	Messages []string `json:"messages"`
	// AgeSeconds is the time since the leader computed the messages.
	AgeSeconds int64 `json:"ageSeconds"`
	// Error says why the check has no result.
	Error string `json:"error,omitempty"`
}
