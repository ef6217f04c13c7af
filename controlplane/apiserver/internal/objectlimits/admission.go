// Package objectlimits is an admission plugin that bounds the cost of validating an object. It sees the result of a patch,
// which can be past a limit although the patch is not.
//
// Upstream joins validation errors in a time that grows with the square of their number, and offers no way to replace a
// registry's strategy. The plugin therefore validates an object that could have very many errors once more, beforehand, and
// answers with the first errors if there are too many. Every other object gets upstream's own answer.
package objectlimits

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/apis/authentication"
	"k8s.io/kubernetes/pkg/apis/authorization"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/apis/policy"
	"k8s.io/kubernetes/pkg/apis/rbac"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestlimits"
	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// maxMergedListItems bounds a list that patches merge by key, which takes time that grows with the square of its length.
	maxMergedListItems = 10_000
	// maxRolePermissions bounds the combinations of a Role's rules. The check against escalation builds each as a rule.
	maxRolePermissions = 20_000
	// maxEventText bounds the strings of an Event. Each watch of Events buffers its own copies of 200 of them.
	maxEventText = 64 << 10
)

// Plugin must be the last mutating plugin.
type Plugin struct {
	// ClaimStatusStrategy is the strategy of resourceclaims/status.
	ClaimStatusStrategy rest.RESTUpdateStrategy
}

// Handles implements admission.Interface.
func (Plugin) Handles(operation admission.Operation) bool {
	return operation == admission.Create || operation == admission.Update
}

// Admit implements admission.MutationInterface, but changes nothing. Validating plugins run after the errors are joined.
func (p Plugin) Admit(ctx context.Context, a admission.Attributes, o admission.ObjectInterfaces) error {
	if a.GetObject() == nil {
		return nil
	}
	size := measure(a.GetObject())
	if err := checkChange(a.GetObject(), a.GetOldObject(), size); err != nil {
		return apierrors.NewRequestEntityTooLargeError(err.Error())
	}
	if !size.mayHaveCostlyErrors() {
		return nil
	}
	if part, isStored := validatedPart(a); !isStored {
		if measure(part).mayHaveCostlyErrors() {
			return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf(
				"a %s may have about %d list items and map entries: make it smaller", a.GetKind().Kind, harmlessElements))
		}
		return nil
	}
	defer requestmemory.Hold(ctx)()
	if err := p.refuseManyErrors(ctx, a, o, size); err != nil {
		return err
	}
	if ctx.Err() != nil { // The client has its answer, so the registry need not validate again.
		return apierrors.NewTimeoutError("the validation did not complete within the request's timeout", 0)
	}
	return nil
}

// checkChange lets a stored object that is past a limit change, as long as it does not go further past that limit. It must
// still get its status and labels, and lose its finalizers.
func checkChange(object, old runtime.Object, size objectSize) error {
	err := checkLimits(object, size, objectSize{})
	if err == nil || old == nil {
		return err
	}
	return checkLimits(object, size, measure(old))
}

func checkLimits(object runtime.Object, size, old objectSize) error {
	if custom, ok := object.(*unstructured.Unstructured); ok {
		if !size.exceeds(old) || !size.mayHaveCostlyErrors() && size.depth <= inputlimit.Request.Depth {
			return nil
		}
		return new(inputlimit.Counter).AddDecoded(inputlimit.Request, custom.Object)
	}
	switch _, isEvent := object.(*core.Event); {
	case isEvent && size.textBytes > max(maxEventText, old.textBytes):
		return fmt.Errorf("the Event has more than %d KiB of text: shorten its message or annotations", maxEventText>>10)
	case size.listItems > max(requestlimits.MaxListItems, old.listItems):
		return fmt.Errorf("its lists have more than %d items together: make the object smaller", requestlimits.MaxListItems)
	case size.longestMergedList > max(maxMergedListItems, old.longestMergedList):
		return fmt.Errorf("one of its lists has more than %d items: make the object smaller", maxMergedListItems)
	case size.permissions > max(maxRolePermissions, old.permissions):
		return fmt.Errorf("its rules have more than %d combinations of verb, group, resource and name: split the Role", maxRolePermissions)
	case size.hugeQuantities > old.hugeQuantities:
		return inputlimit.ErrHugeQuantity
	}
	for _, text := range size.embeddedJSON {
		isSame := func(other []byte) bool { return bytes.Equal(text, other) }
		if err := inputlimit.Request.CheckJSON(text); err != nil && !slices.ContainsFunc(old.embeddedJSON, isSame) {
			return err
		}
	}
	return nil
}

func countPermissions(role *rbac.Role) (count int) {
	for _, rule := range role.Rules {
		combinations := len(rule.Verbs)
		for _, factor := range []int{len(rule.APIGroups), len(rule.Resources), max(len(rule.ResourceNames), 1)} {
			combinations = min(combinations*factor, 1<<31) // This prevents an overflow.
		}
		count += combinations + len(rule.Verbs)*len(rule.NonResourceURLs)
	}
	return count
}

// validatedPart is for the kinds that are only requests. They have no strategy, and are small apart from a user's groups.
func validatedPart(a admission.Attributes) (part runtime.Object, isStored bool) {
	var resource *authorization.ResourceAttributes
	switch object := a.GetObject().(type) {
	case *core.Binding, *policy.Eviction, *authentication.TokenRequest:
		return object, false
	case *authorization.SubjectAccessReview:
		resource = object.Spec.ResourceAttributes
	case *authorization.LocalSubjectAccessReview:
		resource = object.Spec.ResourceAttributes
	case *authorization.SelfSubjectAccessReview:
		resource = object.Spec.ResourceAttributes
	default:
		return object, a.GetSubresource() != "scale"
	}
	return &authorization.SelfSubjectAccessReview{Spec: authorization.SelfSubjectAccessReviewSpec{ResourceAttributes: resource}}, false
}
