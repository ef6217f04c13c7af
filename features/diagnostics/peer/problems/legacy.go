package problems

import (
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

// query selects the format of problemsRoute. An earlier release sends none, and exchanges lists of messages.
type query struct {
	Format string `query:"format"`
}

var wholeWarnings = query{Format: "warnings"}

func encodeWarnings(warnings []health.Warning, q query) (json.RawMessage, error) {
	if q == wholeWarnings {
		return json.Marshal(warnings)
	}
	return json.Marshal(health.Messages(health.Problems(warnings)))
}

// decodeWarnings accepts both formats. Anything else leaves the state of the peer unknown.
func decodeWarnings(body json.RawMessage, peer string) (warnings []health.Warning) {
	var messages []string
	if json.Unmarshal(body, &messages) == nil {
		return health.FromMessages(health.Unclassified, peer, messages...)
	}
	if err := json.Unmarshal(body, &warnings); err != nil {
		return []health.Warning{feature.Unchecked(peer, "peer "+peer, err)}
	}
	return warnings
}
