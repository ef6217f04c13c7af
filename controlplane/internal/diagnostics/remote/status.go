package remote

import (
	"context"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// status omits the errors of applications. They can quote a Secret in a manifest, and finding every secret value, as
// the report does, is too expensive for a status.
func (s Server) status(ctx context.Context, _ hostapi.None) (peer.Status, error) {
	status := s.Status(ctx)
	status.Health = slices.Clone(status.Health)
	for i, warning := range status.Health {
		status.Health[i].Message = omitApplicationError(warning.Message)
	}
	if status.Supply != nil {
		supply := *status.Supply
		supply.Worries = nil
		for _, message := range status.Supply.Worries {
			supply.Worries = append(supply.Worries, omitApplicationError(message))
		}
		status.Supply = &supply
	}
	return status, nil
}

func omitApplicationError(message string) string {
	if summary, _, found := strings.Cut(message, " ("); found && strings.HasPrefix(summary, "application ") {
		return summary + ": see `controld applications`"
	}
	return message
}
