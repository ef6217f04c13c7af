package nodesettings

import (
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// AddToFeed adds a value of siteconfig.NodesKey to the settings for the nodes. It passes on the keys of a later release,
// which some nodes may run already.
func AddToFeed(value json.RawMessage, s *nodefeed.Settings) error {
	if err := json.Unmarshal(value, new(struct{})); err != nil { // Otherwise no settings at all could be encoded.
		return withPrefix("nodes: ", err, "")
	}
	s.Nodes = &value
	return nil
}
