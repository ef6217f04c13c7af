package applications

import (
	"context"
	"fmt"
	"slices"
)

// maxWarnings limits the warnings in a record, which must fit in a Secret together with the manifests.
const maxWarnings = 20

// WarningHandler passes the API server's warnings to the application whose object caused them. Set it as
// WarningHandlerWithContext in the configuration of Applier.Dynamic.
type WarningHandler struct{}

type warningListKey struct{}

// HandleWarningHeaderWithContext implements rest.WarningHandlerWithContext.
func (WarningHandler) HandleWarningHeaderWithContext(ctx context.Context, _ int, _, text string) {
	if list, ok := ctx.Value(warningListKey{}).(*[]string); ok && text != "" {
		*list = append(*list, text)
	}
}

// collectWarnings returns a context whose requests append their warnings to list. The requests must not be concurrent.
func collectWarnings(ctx context.Context, list *[]string) context.Context {
	return context.WithValue(ctx, warningListKey{}, list)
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
