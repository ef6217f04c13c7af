package layout

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

var (
	// linuxOnly are the packages that do not compile, or lack much, on Windows or macOS.
	linuxOnly = []string{
		"log/syslog", "golang.org/x/sys/unix", "github.com/vishvananda/...", "github.com/mdlayher/...", "github.com/google/nftables/...",
		"github.com/coreos/go-systemd/...", "github.com/containerd/...", "github.com/opencontainers/cgroups/...", "k8s.io/mount-utils",
	}
	// portableSyscall are the names in the package syscall that were checked to exist on all three systems.
	portableSyscall = []string{
		"EACCES", "EADDRINUSE", "ECONNREFUSED", "ECONNRESET", "ENOENT", "ENOSPC", "EPIPE", "Errno", "O_NONBLOCK", "SIGHUP", "SIGINT", "SIGPIPE", "SIGTERM",
	}
)

// portablePackage is a package as the compiler for one system sees it.
type portablePackage struct {
	files map[string]*ast.File
	// missing has the top-level names that only the files for other systems declare.
	missing map[string]bool
}

func readPortablePackage(tr tree, dir, goos string) (portablePackage, error) {
	compiler := build.Context{GOOS: goos, GOARCH: "amd64", Compiler: "gc", OpenFile: func(name string) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(tr[name])), nil
	}}
	p, declared := portablePackage{files: map[string]*ast.File{}, missing: map[string]bool{}}, map[string]bool{}
	for name, source := range tr {
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || path.Dir(name) != dir {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return p, err
		}
		included, err := compiler.MatchFile(dir, path.Base(name))
		if err != nil {
			return p, err
		}
		names := p.missing
		if included {
			p.files[name], names = file, declared
		}
		addTopLevelNames(file, names)
	}
	maps.DeleteFunc(p.missing, func(name string, _ bool) bool { return declared[name] })
	return p, nil
}

func addTopLevelNames(file *ast.File, names map[string]bool) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			if n.Recv == nil {
				names[n.Name.Name] = true
			}
		case *ast.TypeSpec:
			names[n.Name.Name] = true
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names[name.Name] = true
			}
		}
		return false
	})
}

// portabilityCheck finds the usual reasons why a program would not compile for a system. It takes no time, unlike the
// suite plugins, which compiles it.
type portabilityCheck struct {
	tree     tree
	goos     string
	packages map[string]portablePackage
	bad      []string
}

func (c *portabilityCheck) visit(dir string) error {
	if _, visited := c.packages[dir]; visited {
		return nil
	}
	p, err := readPortablePackage(c.tree, dir, c.goos)
	if err != nil {
		return err
	}
	c.packages[dir] = p
	for name, file := range p.files {
		if err := c.visitFile(name, file); err != nil {
			return err
		}
	}
	return nil
}

func (c *portabilityCheck) visitFile(name string, file *ast.File) error {
	complain := func(what string) {
		c.bad = append(c.bad, fmt.Sprintf("%s uses %s, but is part of the kubectl plugin for %s: move that code to a file for Linux, or out of the plugin", name, what, c.goos))
	}
	missing := map[string]map[string]bool{} // by the name of an imported package
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if within(imported, linuxOnly) {
			complain(imported)
		}
		if dir, own := strings.CutPrefix(imported, module); own {
			if err := c.visit(dir); err != nil {
				return err
			}
			local := path.Base(dir)
			if spec.Name != nil {
				local = spec.Name.Name
			}
			missing[local] = c.packages[dir].missing
		}
	}
	for node := range ast.Preorder(file) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			pkg, ok := selector.X.(*ast.Ident)
			if ok && (missing[pkg.Name][selector.Sel.Name] || pkg.Name == "syscall" && !slices.Contains(portableSyscall, selector.Sel.Name)) {
				complain(pkg.Name + "." + selector.Sel.Name)
			}
		}
	}
	return nil
}

func checkPortablePlugin(tr tree, goos string) ([]string, error) {
	c := portabilityCheck{tree: tr, goos: goos, packages: map[string]portablePackage{}}
	err := c.visit("cmd/kubectl")
	slices.Sort(c.bad)
	return slices.Compact(c.bad), err
}

func TestPlugin_HasNoLinuxOnlyCode(t *testing.T) {
	for _, goos := range []string{"windows", "darwin"} {
		bad, err := checkPortablePlugin(checkout(t), goos)
		holds(t, bad, err)
	}
}

func TestCheckPortablePlugin_FindsEachKindOfViolation(t *testing.T) {
	const main = `package main; import y "` + module + `internal/x"; func main() { y.F() }`
	for name, c := range map[string]struct{ file, source, want string }{
		"portable":           {"x.go", `package x; import "syscall"; func F() { _ = syscall.SIGINT }`, ""},
		"an import":          {"x.go", `package x; import _ "golang.org/x/sys/unix"; func F() {}`, "x/sys/unix"},
		"a system call":      {"x.go", `package x; import "syscall"; func F() { syscall.Sync() }`, "syscall.Sync"},
		"a file for Linux":   {"x_linux.go", `package x; func F() {}`, "y.F"},
		"a build constraint": {"x.go", "//go:build linux\n\npackage x; func F() {}", "y.F"},
	} {
		bad, err := checkPortablePlugin(tree{"cmd/kubectl/main.go": main, "internal/x/" + c.file: c.source}, "windows")
		if got := strings.Join(bad, "\n"); err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q and the error %v, want %q", name, got, err, c.want)
		}
	}
}
