package hostapi

import (
	"context"
	"slices"
	"strings"
)

// NodeName returns the node that an authenticated user stands for, or false if the user is not one of the Nodes.
func NodeName(user string, groups []string) (string, bool) {
	node, ok := strings.CutPrefix(user, "system:node:")
	if !ok || node == "" || !slices.Contains(groups, "system:nodes") {
		return "", false
	}
	return node, true
}

type callingNodeKey struct{}

// WithCallingNode is how a listener passes the authenticated node to a handler.
func WithCallingNode(ctx context.Context, node string) context.Context {
	return context.WithValue(ctx, callingNodeKey{}, node)
}

// CallingNode returns the name of the node that sent a request to a route whose Caller is Nodes.
func CallingNode(ctx context.Context) string {
	node, _ := ctx.Value(callingNodeKey{}).(string)
	return node
}
