package peer

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	syncTimeout = 10 * time.Second
	// maxSamplesPerSync spreads the history of a large site over several requests.
	maxSamplesPerSync = 48
)

// syncRoute returns what a peer has and the caller lacks. It changes nothing.
var syncRoute = hostapi.Define[syncRequest, syncResponse](hostapi.Spec{
	Method: "POST", Path: "/tripod/v1/usage/sync", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
	MaxRequestBytes: 16 << 10, MaxResponseBytes: 256 << 20,
})

// syncRequest says what the caller has.
type syncRequest struct {
	Version int64   `json:"version"`
	Slots   []int64 `json:"slots"`
}

type syncResponse struct {
	State   *state   `json:"state,omitempty"`
	Samples []sample `json:"samples,omitempty"`
	// NextRound is how soon the leader expects a new state. It is not positive if a round is due or running.
	NextRound time.Duration `json:"nextRoundNanoseconds"`
}

func (m *Monitor) serveSync(_ context.Context, request syncRequest) (response syncResponse, _ error) {
	if ended := m.roundEnded.Load(); ended != nil {
		response.NextRound = roundInterval - time.Since(*ended)
	}
	v := m.view.Load()
	// The leader's state also replaces a higher version, which a wrong clock can have caused.
	if v.state.Version > request.Version || v.state.Version != request.Version && m.leading.Load() {
		response.State = v.state
	}
	for _, s := range slices.Backward(v.history) {
		if len(response.Samples) < maxSamplesPerSync && !slices.Contains(request.Slots, slotAt(s.Time)) {
			response.Samples = append(response.Samples, s)
		}
	}
	return response, nil
}

// syncFrom copies what another peer has, and returns how soon that peer expects a new state.
func (m *Monitor) syncFrom(ctx context.Context, other hostapi.Target) (nextRound time.Duration, _ error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	for {
		v := m.view.Load()
		response, err := hostapi.Call(ctx, other, syncRoute, syncRequest{Version: v.state.Version, Slots: v.history.slots()})
		if err != nil {
			return 0, err
		}
		next := v.state
		if response.State != nil && response.State.Format == format {
			next = response.State
		}
		if added := m.publish(next, response.Samples...); added < maxSamplesPerSync {
			return response.NextRound, nil
		}
	}
}
