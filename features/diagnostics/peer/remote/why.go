package remote

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/api/peer"
)

// why redacts an explanation, which can quote Events. It reads the secret values only if there is free text.
func (s Server) why(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	why, err := s.Why(ctx, q)
	if err != nil {
		return peer.Why{}, err
	}
	why.Waits, why.Explanation = slices.Clone(why.Waits), slices.Clone(why.Explanation)
	var texts []*string
	for i, wait := range why.Waits {
		if allowedWaits().FindString(wait.For) != wait.For {
			texts = append(texts, &why.Waits[i].For)
		}
	}
	for i := range why.Explanation {
		texts = append(texts, &why.Explanation[i])
	}
	s.redact(ctx, texts)
	return why, nil
}
