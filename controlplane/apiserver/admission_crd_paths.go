package apiserver

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/client-go/util/jsonpath"
)

// This file rejects CustomResourceDefinitions that would trigger CVE-2026-124275.
//
// The API server evaluates each JSONPath of a CRD from concurrent requests, and the keyword "range" makes the evaluator
// change its own state. It can be removed when go.mod requires a Kubernetes version with the fix.

// crdPathValidator is a validating admission plugin.
type crdPathValidator struct{}

// Handles implements admission.Interface.
func (crdPathValidator) Handles(operation admission.Operation) bool {
	return operation == admission.Create || operation == admission.Update
}

// Validate implements admission.ValidationInterface. It accepts paths that the CRD already has, so that an existing CRD
// can still be updated and deleted.
func (crdPathValidator) Validate(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	existing := crdJSONPaths(a.GetOldObject())
	for path := range crdJSONPaths(a.GetObject()) {
		if existing[path] {
			continue
		}
		// The API server never evaluates a path that it cannot parse.
		if parsed, err := jsonpath.Parse("", "{"+path+"}"); err == nil && usesRange(parsed.Root) {
			return admission.NewForbidden(a, fmt.Errorf("the JSONPath %q uses range, which can crash the API server (CVE-2026-124275): use a path that selects one value", path))
		}
	}
	return nil
}

// crdJSONPaths returns the JSONPaths of a CRD's printer columns and selectable fields, and nil for any other object.
func crdJSONPaths(object runtime.Object) map[string]bool {
	crd, ok := object.(*apiextensions.CustomResourceDefinition)
	if !ok {
		return nil
	}
	found := map[string]bool{}
	add := func(columns []apiextensions.CustomResourceColumnDefinition, fields []apiextensions.SelectableField) {
		for _, column := range columns {
			found[column.JSONPath] = true
		}
		for _, field := range fields {
			found[field.JSONPath] = true
		}
	}
	add(crd.Spec.AdditionalPrinterColumns, crd.Spec.SelectableFields)
	for _, version := range crd.Spec.Versions {
		add(version.AdditionalPrinterColumns, version.SelectableFields)
	}
	return found
}

func usesRange(node jsonpath.Node) bool {
	switch node := node.(type) {
	case *jsonpath.IdentifierNode:
		return node.Name == "range"
	case *jsonpath.ListNode:
		return slices.ContainsFunc(node.Nodes, usesRange)
	case *jsonpath.FilterNode:
		return usesRange(node.Left) || usesRange(node.Right)
	case *jsonpath.UnionNode:
		return slices.ContainsFunc(node.Nodes, func(list *jsonpath.ListNode) bool { return usesRange(list) })
	}
	return false
}
