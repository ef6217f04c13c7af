package imagearchive

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	maxImageNames     = 10_000
	maxReferenceBytes = 1024 // room for the longest host name, path, tag and digest together
)

// ErrJSONLimit means that DecodeJSON refused a document without decoding it.
var ErrJSONLimit = errors.New("the JSON document is too complex")

var errTooManyNames = fmt.Errorf("the archive has more than %d image names: split it", maxImageNames)

var jsonLimits = inputlimit.Limits{Bytes: 64 << 20, Depth: 100, Values: 400_000, NextStep: "check the tool that wrote it"}

// DecodeJSON decodes an index, a manifest or an image configuration, unless it is past a limit.
func DecodeJSON(text []byte, v any) error {
	if err := jsonLimits.CheckJSON(text); err != nil {
		return fmt.Errorf("%w: %w", ErrJSONLimit, err)
	}
	return json.Unmarshal(text, v)
}
