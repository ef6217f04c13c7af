package requestlimits

import (
	_ "unsafe" // for go:linkname

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"k8s.io/apimachinery/pkg/api/resource"
	apiservercel "k8s.io/apiserver/pkg/cel"
	_ "k8s.io/apiserver/pkg/cel/library" // defines quantityFunctions

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// quantityFunctions is read for each CEL environment of the process, and upstream offers no other way to change those.
//
//go:linkname quantityFunctions k8s.io/apiserver/pkg/cel/library.quantityLibraryDecls
var quantityFunctions map[string][]cel.FunctionOpt

// CEL's cost limit counts only the length of a quantity's text. That text can come from a custom resource, or be computed by
// the device selector of a ResourceClaim, which the scheduler evaluates.
func init() {
	text := []*cel.Type{cel.StringType}
	quantityFunctions["quantity"] = []cel.FunctionOpt{
		cel.Overload("string_to_quantity", text, apiservercel.QuantityType, cel.UnaryBinding(celQuantity)),
	}
	quantityFunctions["isQuantity"] = []cel.FunctionOpt{
		cel.Overload("is_quantity_string", text, cel.BoolType, cel.UnaryBinding(func(argument ref.Val) ref.Val {
			return types.Bool(!types.IsError(celQuantity(argument)))
		})),
	}
}

func celQuantity(argument ref.Val) ref.Val {
	text, ok := argument.Value().(string)
	if !ok {
		return types.MaybeNoSuchOverloadErr(argument)
	}
	if IsHugeQuantity(text) {
		return types.WrapErr(inputlimit.ErrHugeQuantity)
	}
	quantity, err := resource.ParseQuantity(text)
	if err != nil {
		return types.WrapErr(err)
	}
	return apiservercel.Quantity{Quantity: &quantity}
}
