package hostapi

import (
	"encoding/json"
	"io"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// jsonLimits returns the limits for a body of at most maxBytes. Real bodies have over 8 bytes for each key and value.
func jsonLimits(maxBytes int64) inputlimit.Limits {
	return inputlimit.Limits{
		Bytes: int(maxBytes), Depth: inputlimit.Request.Depth, Values: max(inputlimit.Request.Values, int(maxBytes/8)),
		NextStep: "check the command's arguments and files",
	}
}

// decodeFirstValue does not wait for the end of the body.
func decodeFirstValue[T any](body io.Reader, maxBytes int64, into *T) error {
	var text json.RawMessage
	if err := json.NewDecoder(body).Decode(&text); err != nil {
		return err
	}
	return jsonLimits(maxBytes).DecodeJSON(text, into)
}
