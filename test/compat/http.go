package main

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

const (
	prometheusPackage = "github.com/prometheus/client_golang/prometheus"
	metricModel       = "github.com/prometheus/client_model/go"
)

// routes lists the patterns that the daemons register, by top-level folder.
func routes(tree *sourceTree, _ features) (features, error) {
	packages, err := tree.typeCheck(func(p *sourcePackage) bool { return p.Name != "main" && slices.Contains(p.Imports, "net/http") })
	if err != nil {
		return nil, err
	}
	out := features{}
	for _, p := range packages {
		folder, _, _ := strings.Cut(p.path(), "/")
		for _, pattern := range routePatterns(p) {
			out.add(folder, "%s", pattern)
		}
	}
	return out, nil
}

// routePatterns returns the patterns of a package's http.ServeMux calls and the keys of its maps of http.Handler.
func routePatterns(p *sourcePackage) []string {
	e := newEvaluator(p)
	var patterns []string
	add := func(x ast.Expr) {
		for _, v := range e.values(x) {
			if strings.Contains(v[0], "/") {
				patterns = append(patterns, v[0])
			}
		}
	}
	isHandlerMap := func(x ast.Expr) bool {
		m, ok := p.info.TypeOf(x).(*types.Map)
		return ok && m.Elem().String() == "net/http.Handler"
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if name := p.calleeName(n); name == "(*net/http.ServeMux).Handle" || name == "(*net/http.ServeMux).HandleFunc" {
				add(n.Args[0])
			}
		case *ast.IndexExpr:
			if isHandlerMap(n.X) {
				add(n.Index)
			}
		case *ast.CompositeLit:
			if isHandlerMap(n) {
				for _, element := range n.Elts {
					add(element.(*ast.KeyValueExpr).Key)
				}
			}
		}
	})
	return patterns
}

// metricNames lists the metrics that this module defines, by the first word of their names.
func metricNames(tree *sourceTree, _ features) (features, error) {
	packages, err := tree.typeCheck(func(p *sourcePackage) bool {
		return slices.Contains(p.Imports, prometheusPackage) || slices.Contains(p.Imports, metricModel)
	})
	if err != nil {
		return nil, err
	}
	out := features{}
	for _, p := range packages {
		for _, name := range definedMetrics(p) {
			prefix, _, _ := strings.Cut(name, "_")
			out.add(prefix, "%s", name)
		}
	}
	return out, nil
}

// definedMetrics returns the names in a package's Prometheus options, descriptors and metric families.
func definedMetrics(p *sourcePackage) []string {
	e := newEvaluator(p)
	var names []string
	add := func(parts ...ast.Expr) {
		for _, v := range e.values(parts...) {
			names = append(names, strings.Join(slices.DeleteFunc(v, func(part string) bool { return part == "" }), "_"))
		}
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if p.calleeName(n) == prometheusPackage+".NewDesc" {
				add(n.Args[0])
			}
		case *ast.CompositeLit:
			switch t := p.info.TypeOf(n).String(); {
			case strings.HasPrefix(t, prometheusPackage+".") && strings.HasSuffix(t, "Opts") && p.fieldValue(n, "Name") != nil:
				add(p.fieldValue(n, "Namespace"), p.fieldValue(n, "Subsystem"), p.fieldValue(n, "Name"))
			case t == metricModel+".MetricFamily":
				if pointer, ok := p.fieldValue(n, "Name").(*ast.CallExpr); ok && len(pointer.Args) == 1 { // new(name)
					add(pointer.Args[0])
				}
			}
		}
	})
	return names
}
