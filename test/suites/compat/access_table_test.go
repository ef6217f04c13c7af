package main

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/access"
)

// TestAccessTable_HasEveryRoute keeps a route from being added without a statement of who may use it. test/suites/security
// checks those statements against a cluster.
func TestAccessTable_HasEveryRoute(t *testing.T) {
	packages, err := currentTree(t).typeCheck(func(p *sourcePackage) bool {
		// noded and its child share this socket for one job, in a directory that only root can enter, so no row could probe it.
		if p.path() == "features/backup/transfer" {
			return false
		}
		if p.path() == "features/console/localserver" { // It runs on a workstation, and its own tests check its token.
			return false
		}
		// The images, the examples and `controld scheduler`, which runs only on request, are not part of the daemons.
		return !strings.HasPrefix(p.path(), "packaging/") && !strings.HasPrefix(p.path(), "examples/") && p.path() != "scheduling/standalone" &&
			(slices.Contains(p.Imports, "net/http") || p.path() == "cmd/controld/daemon" || p.path() == "cmd/noded/daemon")
	})
	if err != nil {
		t.Fatal(err)
	}
	inSource, inTable, anyComponent := features{}, features{}, map[string]bool{}
	for _, listener := range access.Listeners {
		for component, routes := range listener.Routes {
			for _, route := range routes {
				if component != access.Undeclared {
					inTable.add(component, "%s", route.Pattern)
					anyComponent[access.PathOf(route.Pattern)] = true
				}
			}
		}
	}
	// A row of the route table states its caller itself.
	inRouteTable := features{}
	for row := range tableRoutes() {
		inRouteTable.add(row.section, "%s", access.PathOf(row.text))
		anyComponent[access.PathOf(row.text)] = true
	}
	hasRow := func(f feature) bool { return inRouteTable[feature{f.section, access.PathOf(f.text)}] }
	// The rows' paths are built from such a prefix. A handler for the prefix itself is found by its pattern.
	isPrefixOfRows := func(path string) bool {
		return strings.HasSuffix(path, "/") && slices.ContainsFunc(slices.Collect(maps.Keys(inRouteTable)), func(row feature) bool {
			return strings.HasPrefix(row.text, path)
		})
	}
	for _, p := range packages {
		component := componentOf(p.path())
		for _, pattern := range slices.Concat(routePatterns(p), comparedPaths(p)) {
			inSource.add(component, "%s", pattern)
		}
		// This finds Tripod's own paths however they are dispatched.
		p.inspect(func(n ast.Node) {
			if literal, ok := n.(*ast.BasicLit); ok {
				if path := constantString(p, literal); strings.HasPrefix(path, "/tripod/v1/") && !anyComponent[path] && !isPrefixOfRows(path) {
					inSource.add(component, "%s", path)
				}
			}
		})
	}
	for _, route := range slices.DeleteFunc(inSource.missingFrom(inTable), hasRow) {
		t.Errorf("the route %s has no row in test/harness/access: add one, and update docs/reference/routes.md", route)
	}
	for _, route := range slices.DeleteFunc(inTable.missingFrom(inSource), hasRow) {
		t.Errorf("the row %s in test/harness/access has no route in the source", route)
	}
}

// comparedPaths returns the paths that a package compares a request's URL.Path with, as handlers without a mux do.
func comparedPaths(p *sourcePackage) (paths []string) {
	compare := func(subject ast.Expr, with ...ast.Expr) {
		for _, x := range with {
			if path := constantString(p, x); strings.HasPrefix(path, "/") && strings.HasSuffix(types.ExprString(subject), ".URL.Path") {
				paths = append(paths, path)
			}
		}
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				compare(n.X, n.Y)
				compare(n.Y, n.X)
			}
		case *ast.CallExpr:
			if name := p.calleeName(n); name == "strings.HasPrefix" || name == "strings.CutPrefix" {
				compare(n.Args[0], n.Args[1])
			}
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				compare(n.Tag, clause.(*ast.CaseClause).List...)
			}
		}
	})
	return paths
}

func constantString(p *sourcePackage, x ast.Expr) string {
	if v := p.info.Types[x].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}
