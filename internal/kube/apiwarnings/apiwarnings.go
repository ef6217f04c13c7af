// Package apiwarnings passes the warnings of the Kubernetes API to the caller whose request caused them.
package apiwarnings

import "context"

// Handler must be the WarningHandlerWithContext of the client's configuration.
type Handler struct{}

type listKey struct{}

// HandleWarningHeaderWithContext implements rest.WarningHandlerWithContext.
func (Handler) HandleWarningHeaderWithContext(ctx context.Context, _ int, _, text string) {
	if list, ok := ctx.Value(listKey{}).(*[]string); ok && text != "" {
		*list = append(*list, text)
	}
}

// Collect returns a context whose requests append their warnings to list. The requests must not be concurrent.
func Collect(ctx context.Context, list *[]string) context.Context {
	return context.WithValue(ctx, listKey{}, list)
}
