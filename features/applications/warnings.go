package applications

import (
	"context"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
)

// maxWarnings limits the warnings in a record, which must fit in a Secret together with the manifests.
const maxWarnings = 20

// maxFileWarningLength limits a warning about a file, in characters, for the same reason.
const maxFileWarningLength = 400

// WarningHandler passes the API server's warnings to the application whose object caused them. Set it as
// WarningHandlerWithContext in the configuration of Applier.Dynamic.
type WarningHandler struct{}

// HandleWarningHeaderWithContext implements rest.WarningHandlerWithContext.
func (WarningHandler) HandleWarningHeaderWithContext(ctx context.Context, code int, agent, text string) {
	apiwarnings.Handler{}.HandleWarningHeaderWithContext(ctx, code, agent, text)
}

func (r *Record) addWarnings(object Ref, texts []string) {
	for _, text := range texts {
		warning := fmt.Sprintf("%s: %.2000s", object, text)
		switch {
		case slices.Contains(r.Warnings, warning):
		case len(r.Warnings) < maxWarnings:
			r.Warnings = append(r.Warnings, warning)
		case len(r.Warnings) == maxWarnings:
			r.Warnings = append(r.Warnings, "further warnings are omitted")
		}
	}
}
