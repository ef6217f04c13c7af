package jointoken

import "strings"

const nodeNameGroupPrefix = "system:bootstrappers:node:"

// NodeNameGroup returns the extra group of a token that is made for one node name. Such a group cannot contain dots.
func NodeNameGroup(node string) string {
	return nodeNameGroupPrefix + strings.ReplaceAll(node, ".", ":")
}

// NodeNameOf returns the node name that a token with these groups is made for, or "" if it is for any new node.
func NodeNameOf(groups []string) string {
	for _, group := range groups {
		if name, found := strings.CutPrefix(group, nodeNameGroupPrefix); found {
			return strings.ReplaceAll(name, ":", ".")
		}
	}
	return ""
}
