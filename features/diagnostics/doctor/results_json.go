package doctor

import (
	"encoding/json"

	"github.com/tripod-cluster/tripod/api/health"
)

// Results are encoded in the released format of responses between hosts.
type Results []health.Result

// resultJSON describes a check that has passed if Warning and SkipReason are both unset.
type resultJSON struct {
	Check      health.Check    `json:"check"`
	Warning    *health.Warning `json:"warning,omitempty"`
	SkipReason string          `json:"skipReason,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Results) MarshalJSON() ([]byte, error) {
	encoded := make([]resultJSON, len(r))
	for i, result := range r {
		encoded[i] = resultJSON{Check: health.Check(result.Check), Warning: result.Warning}
		if result.Status == health.StatusSkipped {
			encoded[i].SkipReason = result.Message
		}
	}
	return json.Marshal(encoded)
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Results) UnmarshalJSON(data []byte) error {
	var encoded []resultJSON
	err := json.Unmarshal(data, &encoded)
	*r = nil
	for _, result := range encoded {
		switch {
		case result.Warning != nil:
			*r = append(*r, result.Check.Found(*result.Warning))
		case result.SkipReason != "":
			*r = append(*r, result.Check.Skip(result.SkipReason))
		default:
			*r = append(*r, result.Check.Pass(""))
		}
	}
	return err
}
