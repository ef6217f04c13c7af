package enroll

import (
	"context"
	"errors"
	"strings"

	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
)

// pollPromotion returns a function that asks whether the joining peer votes. After a failure it turns to the next of
// peerURLs, so that a join survives the loss of the token's peer.
func pollPromotion(tokenPeer *joinClient, peerURLs []string, request membershipapi.JoinRequest) func(context.Context) (bool, string, error) {
	clients := []*joinClient{tokenPeer}
	for _, url := range peerURLs {
		other := *tokenPeer
		if other.host, other.url = strings.TrimPrefix(url, "https://"), url+membershipapi.JoinPath; other.url != tokenPeer.url {
			clients = append(clients, &other)
		}
	}
	current := 0
	return func(ctx context.Context) (bool, string, error) {
		response, err := clients[current].ask(ctx, request)
		if err == nil {
			return response.Voter, "catching up with the leader", nil
		}
		// Another peer's refusal is not final, because that peer may not have the token yet.
		if _, refused := errors.AsType[refusedError](err); refused && current == 0 {
			return false, "", err
		}
		current = (current + 1) % len(clients)
		return false, err.Error(), nil
	}
}
