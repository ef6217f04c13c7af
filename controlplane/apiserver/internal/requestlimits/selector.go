package requestlimits

import (
	"fmt"
	"net/http"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
)

// maxInvalidSelectorValues bounds the errors of a label selector, which upstream joins in quadratic time.
const maxInvalidSelectorValues = 100

// SelectorFilter refuses a label selector with many invalid values. It belongs before upstream's filters, which parse
// the selector even before authentication.
func SelectorFilter(next http.Handler, serializer runtime.NegotiatedSerializer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Each value takes at least two characters.
		if len(r.URL.RawQuery) <= 2*maxInvalidSelectorValues || !hasManyInvalidValues(r.URL.Query().Get("labelSelector")) {
			next.ServeHTTP(w, r)
			return
		}
		refusal := apierrors.NewBadRequest(fmt.Sprintf(
			"the label selector has more than %d invalid values: correct them", maxInvalidSelectorValues))
		responsewriters.ErrorNegotiated(refusal, serializer, schema.GroupVersion{}, w, r)
	})
}

// hasManyInvalidValues looks at the values of the operators in and notin, which stand in parentheses.
func hasManyInvalidValues(selector string) bool {
	invalid := 0
	for requirement := range strings.SplitSeq(selector, ")") {
		_, values, _ := strings.Cut(requirement, "(")
		for value := range strings.SplitSeq(values, ",") {
			if value = strings.Trim(value, " \t\r\n"); value != "" && len(validation.IsValidLabelValue(value)) > 0 {
				invalid++
			}
			if invalid > maxInvalidSelectorValues {
				return true
			}
		}
	}
	return false
}
