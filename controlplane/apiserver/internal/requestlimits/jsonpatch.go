package requestlimits

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	kjson "sigs.k8s.io/json"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// MaxCopyBytes bounds what the copy operations of one JSON patch add. Each of them can double a value.
	MaxCopyBytes = 128 << 10
	// maxCopiedValues is the highest number of values in MaxCopyBytes.
	maxCopiedValues = MaxCopyBytes / len("0,")
	maxPointerBytes = 1024
)

type patchOperation struct {
	Op    string          `json:"op"`
	Path  string          `json:"path"`
	From  string          `json:"from"`
	Value json.RawMessage `json:"value"`
}

// measureJSONPatch bounds the work of applying a patch. Admission checks the result.
func measureJSONPatch(limits inputlimit.Limits, body []byte, isStruct bool) (inputlimit.Shape, error) {
	shape, err := limits.MeasureJSON(body)
	if err != nil {
		return shape, err
	}
	var operations []patchOperation
	// The handler reports syntax errors. After a field of the wrong type, the decoder continues.
	_ = kjson.UnmarshalCaseSensitivePreserveInts(body, &operations)
	addedDepth := 0
	for _, o := range operations {
		depth := strings.Count(o.Path, "/")
		if o.movesValue() {
			addedDepth += max(depth-strings.Count(o.From, "/"), 0)
		}
		if max(depth, addedDepth) > limits.Depth || len(o.Path) > maxPointerBytes {
			return shape, apierrors.NewRequestEntityTooLargeError(fmt.Sprintf(
				"the patch nests values more than %d levels deep, or has a path of more than %d bytes: correct its paths",
				limits.Depth, maxPointerBytes))
		}
		if !isStruct {
			continue
		}
		if err := o.checkQuantities(limits, len(shape.HugeNumbers) > 0); err != nil {
			return shape, err
		}
	}
	if slices.ContainsFunc(operations, func(o patchOperation) bool { return o.Op == "copy" }) {
		shape.Values += maxCopiedValues
		shape.ListItems += maxCopiedValues
	}
	return shape, nil
}

func (o patchOperation) movesValue() bool { return o.Op == "move" || o.Op == "copy" }

func (o patchOperation) checkQuantities(limits inputlimit.Limits, hasHugeNumbers bool) error {
	if o.movesValue() {
		return checkMovedQuantities(keysOf(o.From), keysOf(o.Path))
	}
	if !hasHugeNumbers {
		return nil
	}
	shape, err := limits.MeasureJSON(o.Value)
	if err != nil {
		return err
	}
	return checkQuantities(keysOf(o.Path), shape)
}

// keysOf returns the parts of a JSON pointer other than list indexes. No field's name has an escaped character.
func keysOf(pointer string) []string {
	return slices.DeleteFunc(strings.Split(pointer, "/")[1:], func(part string) bool { return strings.Trim(part, "+-0123456789") == "" })
}
