package main

import (
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// listGoAPIFeatures lists the exported declarations of the public packages. The lines are chosen so that one disappears
// on the changes that golang.org/x/exp/apidiff calls incompatible. That tool itself is not used because it needs
// the release's source or its binary export data.
func listGoAPIFeatures(tree *sourceTree, released features) (features, error) {
	var packages []*types.Package
	for _, path := range publicPackages {
		imported, err := tree.importer.Import(module + path)
		if err != nil {
			return nil, err
		}
		packages = append(packages, imported)
	}
	return describePackages(packages, released), nil
}

func describePackages(packages []*types.Package, released features) features {
	w := apiWriter{out: features{}, releasedNames: releasedTypeNames(packages, released), includeImpliedFeatures: released != nil}
	for _, w.pkg = range packages {
		w.add("package %s", w.pkg.Name())
		for _, name := range w.pkg.Scope().Names() {
			if o := w.pkg.Scope().Lookup(name); o.Exported() {
				w.writeDeclaration(o)
			}
		}
	}
	return w.out
}

// releasedTypeNames maps each type to the name under which the release exported it. That is an alias if the type was
// renamed or moved since, so that signatures which use the new name still match their recorded lines.
func releasedTypeNames(packages []*types.Package, released features) map[*types.TypeName]*types.TypeName {
	names := map[*types.TypeName]*types.TypeName{}
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			o, ok := p.Scope().Lookup(name).(*types.TypeName)
			if !ok || !o.Exported() {
				continue
			}
			named, ok := types.Unalias(o.Type()).(*types.Named)
			if !ok || named.TypeArgs().Len() > 0 || named.Obj().Pkg() == nil || !strings.HasPrefix(named.Obj().Pkg().Path(), module) {
				continue
			}
			if released == nil && (names[named.Obj()] == nil || !o.IsAlias()) || released[feature{shortImportPath(p), name + " type"}] {
				names[named.Obj()] = o
			}
		}
	}
	return names
}

// isInternal reports whether a package belongs to this module and cannot be imported by other modules.
func isInternal(importPath string) bool {
	return strings.HasPrefix(importPath, module) && slices.Contains(strings.Split(importPath, "/"), "internal")
}

func shortImportPath(p *types.Package) string { return strings.TrimPrefix(p.Path(), module) }

// An apiWriter turns declarations into features.
type apiWriter struct {
	out                    features
	releasedNames          map[*types.TypeName]*types.TypeName // see releasedTypeNames
	includeImpliedFeatures bool                                // also write the lines that other lines imply
	pkg                    *types.Package                      // the package being written
}

func (w *apiWriter) add(format string, args ...any) {
	w.out.add(shortImportPath(w.pkg), format, args...)
}

func (w *apiWriter) writeDeclaration(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		w.add("%s const %s%s", o.Name(), w.typeString(o.Type()), constantValue(o))
	case *types.Var:
		w.add("%s var %s", o.Name(), w.typeString(o.Type()))
	case *types.Func:
		w.add("%s %s", o.Name(), w.typeString(o.Type()))
	case *types.TypeName:
		if named, ok := types.Unalias(o.Type()).(*types.Named); ok && w.releasedNames[named.Obj()] == o {
			w.writeNamedType(o.Name(), named)
		} else if o.IsAlias() {
			w.add("%s = %s", o.Name(), w.typeString(o.Type()))
		}
	}
}

// constantValue returns " = VALUE" for names, paths and enumerations, which other programs store and compare.
// It returns "" for limits, timeouts, format numbers and long texts, which may change.
func constantValue(c *types.Const) string {
	const longestName = 100
	named, _ := types.Unalias(c.Type()).(*types.Named)
	isEnum := named != nil && named.Obj().Pkg() == c.Pkg()
	if text := c.Val().ExactString(); (isEnum || c.Val().Kind() == constant.String) && len(text) <= longestName {
		return " = " + text
	}
	return ""
}

func (w *apiWriter) writeNamedType(name string, t *types.Named) {
	w.add("%s type", name)
	if t.TypeParams().Len() > 0 {
		w.add("%s has type parameters %s", name, w.typeParameters(t.TypeParams()))
	}
	switch u := t.Underlying().(type) {
	case *types.Interface:
		w.writeInterface(name, u)
		return
	case *types.Struct:
		if types.Comparable(t) {
			w.add("%s is comparable", name)
		}
		w.writeFields(name, t, u, map[*types.Struct]bool{})
	default:
		w.add("%s is %s", name, w.typeString(u))
	}
	onValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		hasValueReceiver := onValue.Lookup(nil, m.Obj().Name()) != nil
		if hasValueReceiver {
			w.add("%s.%s method%s", name, m.Obj().Name(), w.signature(m.Type().(*types.Signature)))
		}
		if !hasValueReceiver || w.includeImpliedFeatures {
			w.add("%s.%s pointer method%s", name, m.Obj().Name(), w.signature(m.Type().(*types.Signature)))
		}
	}
}

// writeInterface also writes the complete list of methods, because a new method breaks other packages' implementations.
// An interface with an unexported method cannot have any.
func (w *apiWriter) writeInterface(name string, t *types.Interface) {
	var exported []string
	for m := range t.Methods() {
		if m.Exported() {
			exported = append(exported, m.Name())
			w.add("%s.%s method%s", name, m.Name(), w.signature(m.Signature()))
		}
	}
	if len(exported) == t.NumMethods() {
		w.add("%s is interface{%s}", name, strings.Join(exported, ", "))
	}
}

// writeFields writes the fields of s that can be selected on outer, including those that embedded structs promote.
func (w *apiWriter) writeFields(name string, outer *types.Named, s *types.Struct, seen map[*types.Struct]bool) {
	seen[s] = true
	for i := range s.NumFields() {
		f := s.Field(i)
		if selected, index, _ := types.LookupFieldOrMethod(outer, true, nil, f.Name()); f.Exported() && selected == f {
			line := fmt.Sprintf("%s.%s field %s", name, f.Name(), w.typeString(f.Type()))
			if len(index) > 1 { // a composite literal cannot name it
				w.add("%s, promoted", line)
			} else {
				key, _, _ := strings.Cut(reflect.StructTag(s.Tag(i)).Get("json"), ",")
				if key != "" {
					w.add("%s, JSON %s", line, key)
				}
				if key == "" || w.includeImpliedFeatures {
					w.add("%s", line)
				}
				if w.includeImpliedFeatures {
					w.add("%s, promoted", line)
				}
			}
		}
		if inner, ok := dereference(f.Type()).Underlying().(*types.Struct); ok && f.Embedded() && !seen[inner] {
			w.writeFields(name, outer, inner, seen)
		}
	}
}

func dereference(t types.Type) types.Type {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		return p.Elem()
	}
	return t
}

// typeString differs from types.TypeString in leaving out what may change freely: aliases and the names of parameters.
func (w *apiWriter) typeString(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte and uint8 are the same type
	case *types.Named:
		return w.typeName(t)
	case *types.TypeParam:
		return fmt.Sprintf("$%d", t.Index())
	case *types.Pointer:
		return "*" + w.typeString(t.Elem())
	case *types.Slice:
		return "[]" + w.typeString(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), w.typeString(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", w.typeString(t.Key()), w.typeString(t.Elem()))
	case *types.Chan:
		return map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + w.typeString(t.Elem())
	case *types.Signature:
		return "func" + w.signature(t)
	case *types.Struct:
		var fields []string
		for f := range t.Fields() {
			fields = append(fields, f.Name()+" "+w.typeString(f.Type()))
		}
		return "struct{" + strings.Join(fields, "; ") + "}"
	case *types.Interface:
		if !t.IsMethodSet() {
			return t.String()
		}
		methods := map[string]bool{}
		for m := range t.Methods() {
			methods[m.Name()+w.signature(m.Signature())] = true
		}
		return "interface{" + strings.Join(slices.Sorted(maps.Keys(methods)), "; ") + "}"
	default:
		return t.String()
	}
}

func (w *apiWriter) typeName(t *types.Named) string {
	o := t.Obj()
	if released := w.releasedNames[o]; released != nil {
		o = released
	}
	name := o.Name()
	switch {
	case o.Pkg() == nil: // predeclared
	case !o.Exported():
		name = "unexported"
	case isInternal(o.Pkg().Path()): // Other programs cannot name the package, so it may move to another folder.
		name = "internal/" + o.Pkg().Name() + "." + name
	case o.Pkg() != w.pkg:
		name = shortImportPath(o.Pkg()) + "." + name
	}
	var args []string
	for a := range t.TypeArgs().Types() {
		args = append(args, w.typeString(a))
	}
	if len(args) > 0 {
		name += "[" + strings.Join(args, ", ") + "]"
	}
	return name
}

func (w *apiWriter) typeParameters(list *types.TypeParamList) string {
	var constraints []string
	for p := range list.TypeParams() {
		constraints = append(constraints, w.typeString(p.Constraint()))
	}
	if len(constraints) == 0 {
		return ""
	}
	return "[" + strings.Join(constraints, ", ") + "]"
}

func (w *apiWriter) signature(s *types.Signature) string {
	list := func(vars *types.Tuple) (out []string) {
		for v := range vars.Variables() {
			out = append(out, w.typeString(v.Type()))
		}
		return out
	}
	params, results := list(s.Params()), list(s.Results())
	if last := len(params) - 1; s.Variadic() {
		params[last] = "..." + strings.TrimPrefix(params[last], "[]")
	}
	text := w.typeParameters(s.TypeParams()) + "(" + strings.Join(params, ", ") + ")"
	switch len(results) {
	case 0:
		return text
	case 1:
		return text + " " + results[0]
	}
	return text + " (" + strings.Join(results, ", ") + ")"
}
