package remote

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestFilter_DeletedPodGetsOnlyTheMembersAnswer(t *testing.T) {
	for _, failure := range []error{nil, errors.New(`bank: pod "web" not found`)} {
		server := Server{
			Why: func(context.Context, peer.WhyQuery) (peer.Why, error) {
				if failure != nil {
					return peer.Why{}, failure
				}
				return peer.Why{Explanation: []string{"bank"}}, nil
			},
			DeletedPod: func(context.Context, peer.WhyQuery) (peer.Why, error) {
				return peer.Why{Explanation: []string{"shop"}}, nil
			},
		}
		got, err := server.filteredWhy(t.Context(), peer.WhyQuery{Kind: "po", Namespace: "shop", Name: "web"})
		if err != nil || !slices.Equal(got.Explanation, []string{"shop"}) {
			t.Errorf("got %+v, %v, want the member's answer", got, err)
		}
	}
}
