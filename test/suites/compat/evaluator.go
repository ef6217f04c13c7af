package main

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
)

// unknownValue stands for a part of a string that cannot be determined from the source.
const unknownValue = "*"

// A variableBindings gives values to variables that are set together, such as the parameters of a function in one call.
// A nil expression is an unknown value.
type variableBindings map[types.Object]ast.Expr

// A function is a declared function or a function literal that initializes a variable.
type function struct {
	parameters []types.Object
	variadic   bool
	body       *ast.BlockStmt
}

// bindArguments pairs the function's parameters with the arguments of a call. A variadic parameter is bound to a literal
// without a type, which holds the remaining arguments.
func (f function) bindArguments(call *ast.CallExpr) variableBindings {
	b := variableBindings{}
	for i, argument := range call.Args[:min(len(call.Args), len(f.parameters))] {
		b[f.parameters[i]] = argument
	}
	if last := len(f.parameters) - 1; f.variadic && !call.Ellipsis.IsValid() && last >= 0 && last <= len(call.Args) {
		b[f.parameters[last]] = &ast.CompositeLit{Elts: call.Args[last:]}
	}
	return b
}

// functions returns the functions of a type-checked package, by the object that a call names.
func (p *sourcePackage) functions() map[types.Object]function {
	all := map[types.Object]function{}
	add := func(name *ast.Ident, t *ast.FuncType, body *ast.BlockStmt) {
		f := function{body: body}
		for _, field := range t.Params.List {
			_, f.variadic = field.Type.(*ast.Ellipsis)
			for _, parameter := range field.Names {
				f.parameters = append(f.parameters, p.info.Defs[parameter])
			}
		}
		if o := p.info.ObjectOf(name); o != nil && body != nil {
			all[o] = f
		}
	}
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			add(n.Name, n.Type, n.Body)
		case *ast.AssignStmt:
			name, isName := n.Lhs[0].(*ast.Ident)
			if literal, ok := n.Rhs[0].(*ast.FuncLit); ok && isName {
				add(name, literal.Type, literal.Body)
			}
		}
	})
	return all
}

// An evaluator finds the values that string expressions take in one package. It follows constants, concatenation,
// variables that are assigned once, loops over literals, and parameters back to their calls.
type evaluator struct {
	pkg      *sourcePackage
	bindings map[types.Object][]variableBindings // the alternatives for each variable
}

func newEvaluator(p *sourcePackage) *evaluator {
	e := &evaluator{pkg: p, bindings: map[types.Object][]variableBindings{}}
	add := func(b variableBindings) {
		for variable := range b {
			e.bindings[variable] = append(e.bindings[variable], b)
		}
	}
	variable := func(x ast.Expr) types.Object {
		if name, ok := x.(*ast.Ident); ok {
			return p.info.ObjectOf(name)
		}
		return nil
	}
	functions := p.functions()
	var reassigned []types.Object
	p.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.CallExpr:
			if f, ok := functions[p.callee(n)]; ok {
				add(f.bindArguments(n))
			}
		case *ast.AssignStmt:
			for i, left := range n.Lhs {
				if n.Tok == token.DEFINE && len(n.Lhs) == len(n.Rhs) {
					add(variableBindings{variable(left): n.Rhs[i]})
				} else {
					reassigned = append(reassigned, variable(left))
				}
			}
		case *ast.RangeStmt:
			if literal, ok := n.X.(*ast.CompositeLit); ok {
				for _, element := range literal.Elts {
					if pair, ok := element.(*ast.KeyValueExpr); ok {
						add(variableBindings{variable(n.Key): pair.Key, variable(n.Value): pair.Value})
					} else {
						add(variableBindings{variable(n.Value): element})
					}
				}
			}
		}
	})
	for _, v := range append(reassigned, nil) {
		delete(e.bindings, v)
	}
	return e
}

// possibleValues returns the combinations of values that the expressions take together. A nil expression is "".
func (e *evaluator) possibleValues(exprs ...ast.Expr) [][]string {
	var all [][]string
	for _, s := range e.valueCombinations(variableBindings{}, exprs...) {
		all = append(all, s.values)
	}
	return all
}

// A valueCombination is one combination of values, with the binding that gives it.
type valueCombination struct {
	values         []string
	variableValues variableBindings
}

// valueCombinations returns the combinations of values that the expressions take in each extension of a binding.
func (e *evaluator) valueCombinations(bound variableBindings, exprs ...ast.Expr) []valueCombination {
	texts := make([]string, len(exprs))
	for i, x := range exprs {
		if x == nil {
			continue
		}
		var unbound types.Object
		if texts[i], unbound = e.evalString(x, bound); unbound == nil {
			continue
		}
		var all []valueCombination
		for _, alternative := range e.bindings[unbound] {
			extended := maps.Clone(alternative)
			maps.Copy(extended, bound)
			all = append(all, e.valueCombinations(extended, exprs...)...)
		}
		return all
	}
	return []valueCombination{{texts, bound}}
}

// evalString returns the value of x, or a variable that must be bound first.
func (e *evaluator) evalString(x ast.Expr, bound variableBindings) (value string, unbound types.Object) {
	if v := e.pkg.info.Types[x].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v), nil
	}
	switch x := ast.Unparen(x).(type) {
	case *ast.BinaryExpr:
		left, unbound := e.evalString(x.X, bound)
		if unbound != nil {
			return "", unbound
		}
		right, unbound := e.evalString(x.Y, bound)
		return left + right, unbound
	case *ast.Ident:
		return e.evalVariable(x, bound, func(value ast.Expr) ast.Expr { return value })
	case *ast.SelectorExpr:
		if name, ok := x.X.(*ast.Ident); ok {
			return e.evalVariable(name, bound, func(value ast.Expr) ast.Expr { return e.pkg.fieldValue(value, x.Sel.Name) })
		}
	}
	return unknownValue, nil
}

// evalVariable returns the text of the part of a variable's value that pick selects.
func (e *evaluator) evalVariable(name *ast.Ident, bound variableBindings, pick func(ast.Expr) ast.Expr) (value string, unbound types.Object) {
	o := e.pkg.info.Uses[name]
	x, isBound := bound[o]
	if !isBound && len(e.bindings[o]) > 0 {
		return "", o
	}
	if x = pick(x); x == nil {
		return unknownValue, nil
	}
	inner := maps.Clone(bound)
	inner[o] = nil // a recursive function passes its parameter to itself
	return e.evalString(x, inner)
}

// fieldValue returns the expression that a struct literal has for a field. It returns nil if the literal omits the
// field, or if x is no struct literal.
func (p *sourcePackage) fieldValue(x ast.Expr, field string) ast.Expr {
	literal, ok := x.(*ast.CompositeLit)
	if !ok {
		return nil
	}
	s, ok := p.info.TypeOf(literal).Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	for i, element := range literal.Elts {
		name := s.Field(i).Name()
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			name, element = pair.Key.(*ast.Ident).Name, pair.Value
		}
		if name == field {
			return element
		}
	}
	return nil
}
