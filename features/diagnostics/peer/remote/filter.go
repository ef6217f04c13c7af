package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const omittedNote = " (details omitted; see kubectl describe)"

// filteredWhy builds an answer from the query and from text on the allowlists. It passes on no error text.
func (s Server) filteredWhy(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	full, err := s.Why(ctx, q)
	// An error that comes from the leader has lost its type.
	notFound := err != nil && strings.HasSuffix(err.Error(), fmt.Sprintf("%q not found", q.Name))
	if _, resource := namespacedResource(q.Kind); resource == "pods" && s.DeletedPod != nil && (notFound || len(full.Explanation) > 0) {
		return s.DeletedPod(ctx, q)
	}
	if err != nil {
		if notFound {
			return peer.Why{}, hostapi.WithStatus(http.StatusNotFound, fmt.Errorf("%s %s/%s not found", q.Kind, q.Namespace, q.Name))
		}
		return peer.Why{}, errors.New("the control plane cannot explain this object now: try again, or ask an administrator")
	}
	filtered := peer.Why{Kind: strings.ToLower(q.Kind), Namespace: q.Namespace, Name: q.Name, By: filterDecider(full.By)}
	for _, wait := range full.Waits {
		filtered.Waits = append(filtered.Waits, peer.WhyWait{For: filterMessage(wait.For), By: filterDecider(wait.By)})
	}
	filtered.Waits = slices.Compact(filtered.Waits)
	return filtered, nil
}

// missingAmount matches how much of a resource a node lacks, which reveals the requests of other namespaces.
var missingAmount = regexp.MustCompile(`\b(needs|and) [\d.]+\w* more `)

func filterMessage(message string) string {
	message = missingAmount.ReplaceAllString(message, "$1 more ")
	allowed := allowedWaits().FindString(message)
	if allowed == message {
		return allowed
	}
	return cmp.Or(allowed, "another condition") + omittedNote
}

func filterDecider(decider string) string {
	return cmp.Or(allowedDeciders().FindString(decider), "another component")
}
