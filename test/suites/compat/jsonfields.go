package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
)

// configurationTypes returns the types that the two configuration files are decoded into, by file name.
func configurationTypes(tree *sourceTree) (map[string]types.Type, error) {
	out := map[string]types.Type{}
	for file, path := range map[string]string{"controld.yaml": "api/peer", "noded.yaml": "nodeagent/config"} {
		p, err := tree.importer.Import(module + path)
		if err != nil {
			return nil, err
		}
		config := p.Scope().Lookup("Config")
		if config == nil {
			return nil, fmt.Errorf("%s has no type Config", path)
		}
		out[file] = config.Type()
	}
	return out, nil
}

// configurationKeys lists the keys of the two configuration files.
func configurationKeys(tree *sourceTree, _ features) (features, error) {
	configs, err := configurationTypes(tree)
	if err != nil {
		return nil, err
	}
	out := features{}
	for file, config := range configs {
		addJSONFields(out, file, config)
	}
	return out, nil
}

// listJSONOutputFeatures lists the fields of the values that each command passes to cli.Print or a json.Encoder.
func listJSONOutputFeatures(tree *sourceTree, _ features) (features, error) {
	programs, err := tree.buildPrograms()
	if err != nil {
		return nil, err
	}
	packages, err := tree.typeCheck(func(p *sourcePackage) bool {
		return programs[strings.TrimPrefix(p.path(), "cmd/")] != nil && p.Name == "main" || strings.HasPrefix(p.path(), "cmd/internal/")
	})
	if err != nil {
		return nil, err
	}
	var commands []command
	for _, p := range programs {
		commands = append(commands, p.commands...)
	}
	out := features{}
	for _, p := range packages {
		functions := p.functions()
		for _, c := range commands {
			if filepath.Dir(c.File) != p.ImportPath {
				continue
			}
			p.inspect(func(n ast.Node) {
				switch n.(type) {
				case *ast.FuncLit, *ast.FuncDecl:
					if at := tree.fset.Position(n.Pos()); at.Line == c.Line && c.File == p.ImportPath+"/"+filepath.Base(at.Filename) {
						for _, t := range jsonEncodedTypes(p, functions, n, nil) {
							addJSONFields(out, c.Path, t)
						}
					}
				}
			})
		}
	}
	return out, nil
}

// jsonEncodedTypes returns the types that a function encodes as JSON, itself or through other functions of its package.
// arguments has the types that the callers on the way to it passed for their parameters.
func jsonEncodedTypes(p *sourcePackage, functions map[types.Object]function, body ast.Node, arguments map[types.Object]types.Type) []types.Type {
	typeOf := func(e ast.Expr) types.Type {
		if name, ok := e.(*ast.Ident); ok && arguments[p.info.Uses[name]] != nil {
			return arguments[p.info.Uses[name]]
		}
		return p.info.TypeOf(e)
	}
	var found []types.Type
	for n := range ast.Preorder(body) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		if p.calleeName(call) == "(*encoding/json.Encoder).Encode" {
			found = append(found, typeOf(call.Args[0]))
		}
		if p.calleeName(call) == module+"cmd/internal/cli.Print" {
			found = append(found, typeOf(call.Args[1]))
		}
		callee := p.callee(call)
		if f, ok := functions[callee]; ok {
			passed := map[types.Object]types.Type{}
			for parameter, argument := range f.bindArguments(call) {
				passed[parameter] = typeOf(argument)
			}
			delete(functions, callee) // ends recursion
			found = append(found, jsonEncodedTypes(p, functions, f.body, passed)...)
			functions[callee] = f
		}
	}
	return found
}

// addJSONFields adds a line such as ".peers[].name string" for each value that encoding/json makes of t.
func addJSONFields(out features, section string, t types.Type) {
	visitJSONFields(func(path, kind string, _ types.Type) { out.add(section, "%s %s", cmp.Or(path, "."), kind) }, "", t, nil)
}

// visitJSONFields calls visit with the path, JSON kind and Go type of each value that encoding/json makes of t, which
// is at path. enclosing has the types on the way to it.
func visitJSONFields(visit func(path, kind string, t types.Type), path string, t types.Type, enclosing []types.Type) {
	t = dereference(t)
	leaf := func(kind string) { visit(path, kind, t) }
	if slices.ContainsFunc(enclosing, func(e types.Type) bool { return types.Identical(e, t) }) {
		leaf("recursive")
		return
	}
	enclosing = append(enclosing, t)
	methods := types.NewMethodSet(types.NewPointer(t))
	if methods.Lookup(nil, "MarshalText") != nil {
		leaf("string")
		return
	}
	if methods.Lookup(nil, "MarshalJSON") != nil {
		leaf("custom")
		return
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for i := range u.NumFields() {
			f := u.Field(i)
			key, _, _ := strings.Cut(reflect.StructTag(u.Tag(i)).Get("json"), ",")
			_, isStruct := dereference(f.Type()).Underlying().(*types.Struct)
			switch {
			case f.Embedded() && isStruct && key == "":
				visitJSONFields(visit, path, f.Type(), enclosing)
			case f.Exported() && key != "-":
				visitJSONFields(visit, path+"."+cmp.Or(key, f.Name()), f.Type(), enclosing)
			}
		}
	case *types.Map:
		visitJSONFields(visit, path+".*", u.Elem(), enclosing)
	case *types.Array:
		visitJSONFields(visit, path+"[]", u.Elem(), enclosing)
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			leaf("base64")
		} else {
			visitJSONFields(visit, path+"[]", u.Elem(), enclosing)
		}
	case *types.Basic:
		if u.Info()&types.IsNumeric != 0 {
			leaf("number")
		} else {
			leaf(u.Name())
		}
	default:
		leaf("any")
	}
}
