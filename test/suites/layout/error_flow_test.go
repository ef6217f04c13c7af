package layout

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// errorName matches the names of variables and fields that hold an error.
	errorName = regexp.MustCompile(`^(err|Err[A-Z].*|err[A-Z].*|.*Err)$`)
	// errorWithoutEffects matches the functions that only construct an error or return a recorded one.
	errorWithoutEffects = regexp.MustCompile(`^(errors\.New|apierrors\.New\w+|context\.Cause|\w+\.Errorf|.+\.Err)$`)
)

// isError reports whether the names in an expression show that it is an error.
func isError(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return errorName.MatchString(e.Name)
	case *ast.SelectorExpr:
		return errorName.MatchString(e.Sel.Name)
	case *ast.CallExpr:
		return errorWithoutEffects.MatchString(types.ExprString(e.Fun))
	}
	return false
}

// returnsError reports whether the last result of the innermost function among the ancestors is an error.
func returnsError(ancestors []ast.Node) bool {
	var results *ast.FieldList
	for _, node := range ancestors {
		switch node := node.(type) {
		case *ast.FuncDecl:
			results = node.Type.Results
		case *ast.FuncLit:
			results = node.Type.Results
		}
	}
	return results.NumFields() > 0 && types.ExprString(results.List[len(results.List)-1].Type) == "error"
}

// choosesError reports whether the arguments of a call of cmp.Or, or the use of its result, show that it has errors.
func choosesError(or *ast.CallExpr, ancestors []ast.Node) bool {
	if slices.ContainsFunc(or.Args, isError) {
		return true
	}
	switch parent := ancestors[len(ancestors)-1].(type) {
	case *ast.AssignStmt:
		i := slices.Index(parent.Rhs, ast.Expr(or))
		return i >= 0 && isError(parent.Lhs[i])
	case *ast.ReturnStmt:
		return parent.Results[len(parent.Results)-1] == or && returnsError(ancestors)
	}
	return false
}

// eagerCalls returns the calls that cmp.Or seems to skip after an error, although Go evaluates all of its arguments.
func eagerCalls(file *ast.File) (calls []*ast.CallExpr) {
	ast.PreorderStack(file, nil, func(node ast.Node, ancestors []ast.Node) bool {
		or, ok := node.(*ast.CallExpr)
		if !ok || len(or.Args) < 2 || types.ExprString(or.Fun) != "cmp.Or" || !choosesError(or, ancestors) {
			return true
		}
		for _, argument := range or.Args[1:] {
			if call, ok := argument.(*ast.CallExpr); ok && !isError(call) {
				calls = append(calls, call)
			}
		}
		return true
	})
	return calls
}

func checkEagerCalls(tr tree) (bad []string, _ error) {
	for _, name := range tr.names(".go") {
		if strings.HasSuffix(name, "_test.go") || !strings.Contains(tr[name], "cmp.Or(") {
			continue
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, tr[name], parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("parse: %w", err)
		}
		for _, call := range eagerCalls(file) {
			bad = append(bad, fmt.Sprintf("%s: cmp.Or calls %s even after an error: return early, or make the call on its own line",
				positions.Position(call.Pos()), types.ExprString(call.Fun)))
		}
	}
	return bad, nil
}

func TestNoCallIsHiddenBehindAnError(t *testing.T) {
	bad, err := checkEagerCalls(checkout(t))
	holds(t, bad, err)
}

func TestCheckEagerCalls_FindsCallsAfterErrors(t *testing.T) {
	for _, c := range []struct {
		body           string
		wantComplaints int
	}{
		{body: "use(cmp.Or(err, save()))", wantComplaints: 1},
		{body: "use(cmp.Or(a.readErr, save(), a.Close()))", wantComplaints: 2},
		{body: "use(cmp.Or(ctx.Err(), save()))", wantComplaints: 1},
		{body: "use(cmp.Or(err, errors.Join(save())))", wantComplaints: 1},
		{body: "if err := cmp.Or(check(), save()); err != nil {}", wantComplaints: 1},
		{body: "return 0, cmp.Or(check(), save())", wantComplaints: 1},
		{body: "return 0, cmp.Or(save(), err, closeErr)"},
		{body: `return 0, cmp.Or(err, ctx.Err(), context.Cause(ctx), errors.New("x"), fmt.Errorf("%s", name()))`},
		{body: "return cmp.Or(size, defaultSize()), nil"},
		{body: "size, err := cmp.Or(size, defaultSize()), save()"},
		{body: "sort(func(a, b T) int { return cmp.Or(byAge(a, b), byName(a, b)) })"},
		{body: "use(cmp.Or(message, err.Error()))"},
	} {
		bad, err := checkEagerCalls(tree{"x/a.go": "package x\nfunc f() (int, error) {" + c.body + "}"})
		if err != nil || len(bad) != c.wantComplaints {
			t.Errorf("%s: got %q and %v, want %d complaints", c.body, bad, err, c.wantComplaints)
		}
	}
}
