package main

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// listHTTPRouteFeatures lists the route table and the patterns that the daemons register outside it, by component.
func listHTTPRouteFeatures(tree *sourceTree, _ features) (features, error) {
	packages, err := tree.typeCheck(func(p *sourcePackage) bool { return p.Name != "main" && slices.Contains(p.Imports, "net/http") })
	if err != nil {
		return nil, err
	}
	out := tableRoutes()
	for _, p := range packages {
		for _, pattern := range routePatterns(p) {
			out.add(componentOf(p.path()), "%s", pattern)
		}
	}
	return out, nil
}

// componentOf names the part of a daemon that serves a package's routes. The recorded routes and the access table are
// grouped by it, so that equal patterns on different ports stay apart, and a package can move.
func componentOf(packagePath string) string {
	folders := strings.Split(packagePath, "/")
	isIn := func(folder string) bool { return strings.HasPrefix(packagePath+"/", folder+"/") }
	switch {
	case isIn("controlplane/apiserver"):
		return "apiserver"
	case isIn("features/supply"), isIn("features/disks"):
		return folders[1]
	case isIn("cmd/noded"), isIn("features") && slices.Contains(folders, "node"):
		return "noded"
	case isIn("cmd/controld"), isIn("features"):
		return "controlplane"
	}
	return folders[0]
}

// routePatterns returns the patterns of a package's http.ServeMux calls and the keys of its maps of http.Handler.
func routePatterns(p *sourcePackage) []string {
	e := newEvaluator(p)
	var patterns []string
	add := func(x ast.Expr) {
		for _, v := range e.possibleValues(x) {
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
