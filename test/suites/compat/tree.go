package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/packaging/goenv"
)

const module = "github.com/tripod-cluster/tripod/"

// A sourceTree is a checkout of this module. Types come from the compiler's export data, so loading a tree that is
// already built compiles nothing.
type sourceTree struct {
	root     string
	tempDir  string // a temporary directory that the caller removes
	fset     *token.FileSet
	importer types.Importer
	packages []*sourcePackage    // all except those under test/, which are not part of the product
	programs map[string]*program // those that have been built, by name
}

// A sourcePackage has the fields that `go list` prints and, after typeCheck, the syntax and its types.
type sourcePackage struct {
	ImportPath, Name, Dir, Export string
	GoFiles, Imports              []string

	files []*ast.File
	info  *types.Info
	types *types.Package
}

// path returns the import path without the module's.
func (p *sourcePackage) path() string { return strings.TrimPrefix(p.ImportPath, module) }

func loadTree(root, scratch string) (*sourceTree, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	t := &sourceTree{root: root, tempDir: scratch, fset: token.NewFileSet(), programs: map[string]*program{}}
	all, err := t.goCommand("list", "-find", "./...")
	if err != nil {
		return nil, err
	}
	product := slices.DeleteFunc(strings.Fields(string(all)), func(path string) bool { return strings.HasPrefix(path, module+"test/") })
	listed, err := t.goCommand(append([]string{"list", "-deps", "-export", "-json=ImportPath,Name,Dir,Export,GoFiles,Imports"}, product...)...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for d := json.NewDecoder(bytes.NewReader(listed)); d.More(); {
		p := &sourcePackage{}
		if err := d.Decode(p); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		exports[p.ImportPath] = p.Export
		if slices.Contains(product, p.ImportPath) && len(p.GoFiles) > 0 {
			t.packages = append(t.packages, p)
		}
	}
	t.importer = importer.ForCompiler(t.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return t, nil
}

// goCommand runs the go tool with the settings of `make build`, so that the two share their compiled packages.
func (t *sourceTree) goCommand(args ...string) ([]byte, error) {
	c := exec.Command("go", args...)
	c.Dir, c.Env = t.root, append(os.Environ(), goenv.Variables()...)
	var stderr bytes.Buffer
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, &stderr)
	}
	return out, nil
}

// typeCheck returns the packages that match, with their syntax and types.
func (t *sourceTree) typeCheck(match func(*sourcePackage) bool) ([]*sourcePackage, error) {
	var matched []*sourcePackage
	for _, p := range t.packages {
		if !match(p) {
			continue
		}
		matched = append(matched, p)
		if p.info != nil {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(t.fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			files = append(files, f)
		}
		info := newInfo()
		checked, err := (&types.Config{Importer: t.importer}).Check(p.ImportPath, t.fset, files, info)
		if err != nil {
			return nil, err
		}
		p.files, p.info, p.types = files, info, checked
	}
	return matched, nil
}

func newInfo() *types.Info {
	return &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
}

// inspect calls visit for every node of a type-checked package.
func (p *sourcePackage) inspect(visit func(ast.Node)) {
	for _, f := range p.files {
		for n := range ast.Preorder(f) {
			visit(n)
		}
	}
}

// callee returns the function, method or variable that a call names, or nil.
func (p *sourcePackage) callee(call *ast.CallExpr) types.Object {
	switch f := ast.Unparen(call.Fun).(type) {
	case *ast.Ident:
		return p.info.Uses[f]
	case *ast.SelectorExpr:
		return p.info.Uses[f.Sel]
	}
	return nil
}

// calleeName returns a name such as "(*net/http.ServeMux).Handle", or "" if the call names no function or method.
func (p *sourcePackage) calleeName(call *ast.CallExpr) string {
	if f, ok := p.callee(call).(*types.Func); ok {
		return f.FullName()
	}
	return ""
}
