package main

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// clientOnlyRows repeat a row whose package the client may not import.
var clientOnlyRows = []string{"nodeagent/internal/podfence.peerStatusRoute"}

// The other tests take a row as proof that its route is served.
func TestRouteTable_EveryRowHasAHandler(t *testing.T) {
	const api = module + "internal/hostapi"
	packages, err := currentTree(t).typeCheck(func(p *sourcePackage) bool {
		isFeature := slices.ContainsFunc(p.Imports, func(path string) bool { return strings.HasSuffix(path, "/feature") })
		return isFeature || slices.Contains(p.Imports, api)
	})
	if err != nil {
		t.Fatal(err)
	}
	name := func(o types.Object) string { return strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name() }
	var rows []string
	bound := map[string]bool{}
	for _, p := range packages {
		for _, identifier := range p.types.Scope().Names() {
			if v, ok := p.types.Scope().Lookup(identifier).(*types.Var); ok && strings.HasPrefix(types.Unalias(v.Type()).String(), api+".Route[") {
				rows = append(rows, name(v))
			}
		}
		// A row is bound if it is an argument of a function that returns a handler.
		p.inspect(func(n ast.Node) {
			call, ok := n.(*ast.CallExpr)
			if !ok || strings.TrimPrefix(types.TypeString(p.info.TypeOf(call), nil), "[]") != api+".Handler" {
				return
			}
			for _, argument := range call.Args {
				if selector, ok := argument.(*ast.SelectorExpr); ok {
					argument = selector.Sel
				}
				identifier, _ := argument.(*ast.Ident)
				if v, ok := p.info.Uses[identifier].(*types.Var); ok {
					bound[name(v)] = true
				}
			}
		})
	}
	if linked := len(hostapi.Table(^hostapi.Listener(0))); len(rows) != linked {
		t.Errorf("got %d rows in the source and %d in the daemons, want the same number", len(rows), linked)
	}
	for _, row := range rows {
		if !bound[row] && !slices.Contains(clientOnlyRows, row) {
			t.Errorf("the row %s has no handler: bind it with hostapi.Handle", row)
		}
	}
}
