package main

import (
	"go/ast"
	"slices"
	"strings"
)

const (
	prometheusPackage  = "github.com/prometheus/client_golang/prometheus"
	metricModelPackage = "github.com/prometheus/client_model/go"
)

// metricPackages returns the type-checked packages that can define metrics.
func metricPackages(tree *sourceTree) ([]*sourcePackage, error) {
	return tree.typeCheck(func(p *sourcePackage) bool {
		return slices.Contains(p.Imports, prometheusPackage) || slices.Contains(p.Imports, metricModelPackage)
	})
}

// metricNames lists the metrics that this module defines, by the first word of their names.
func metricNames(tree *sourceTree, _ features) (features, error) {
	packages, err := metricPackages(tree)
	if err != nil {
		return nil, err
	}
	out := features{}
	for _, p := range packages {
		for _, m := range definedMetrics(newEvaluator(p)) {
			prefix, _, _ := strings.Cut(m.name, "_")
			out.add(prefix, "%s", m.name)
		}
	}
	return out, nil
}

// A metricDefinition is a place in the source that defines a metric.
type metricDefinition struct {
	name           string
	node           ast.Expr         // a call of NewDesc, or a literal of options or of a MetricFamily
	variableValues variableBindings // the values of variables for which the node has this name
}

// definedMetrics returns the Prometheus options, descriptors and metric families of the evaluator's package.
func definedMetrics(e *evaluator) []metricDefinition {
	p := e.pkg
	var found []metricDefinition
	add := func(node ast.Expr, parts ...ast.Expr) {
		for _, s := range e.valueCombinations(variableBindings{}, parts...) {
			name := strings.Join(slices.DeleteFunc(s.values, func(part string) bool { return part == "" }), "_")
			found = append(found, metricDefinition{name, node, s.variableValues})
		}
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if p.calleeName(n) == prometheusPackage+".NewDesc" {
				add(n, n.Args[0])
			}
		case *ast.CompositeLit:
			switch t := p.info.TypeOf(n).String(); {
			case strings.HasPrefix(t, prometheusPackage+".") && strings.HasSuffix(t, "Opts") && p.fieldValue(n, "Name") != nil:
				add(n, p.fieldValue(n, "Namespace"), p.fieldValue(n, "Subsystem"), p.fieldValue(n, "Name"))
			case t == metricModelPackage+".MetricFamily":
				if pointer, ok := p.fieldValue(n, "Name").(*ast.CallExpr); ok && len(pointer.Args) == 1 { // new(name)
					add(n, pointer.Args[0])
				}
			}
		}
	})
	return found
}
