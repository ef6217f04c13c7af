package apiserver_test

import (
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const modulePath = "github.com/tripod-cluster/tripod/"

// apiCall is a request in the source code. The resource is empty for clients that take it as a run-time value.
type apiCall struct{ verb, group, resource string }

// sourceFunc is a top-level declaration with the API calls that it makes and the functions that it refers to.
type sourceFunc struct {
	pkg     string
	calls   []apiCall
	callees []string
}

// callGraph has the functions of the controllers, the scheduler and their libraries, by full name.
type callGraph map[string]*sourceFunc

// loadCallGraph type-checks the source, so that it also finds calls on paths that no test runs.
func loadCallGraph(t *testing.T) callGraph {
	t.Helper()
	list := exec.Command("go", "list", "-export", "-deps", "-f", `{{.ImportPath}}|{{.Export}}|{{.Dir}}|{{join .GoFiles " "}}`,
		modulePath+"controllers", modulePath+"features/power/controllers", modulePath+"scheduling")
	list.Stderr = os.Stderr
	out, err := list.Output()
	requireNoError(t, err)
	exports, graph, fset := map[string]string{}, callGraph{}, token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	for line := range strings.Lines(string(out)) { // dependencies come first
		fields := strings.Split(line, "|")
		path, dir := fields[0], fields[2]
		exports[path] = fields[1]
		if !strings.HasPrefix(path, modulePath) && path != "k8s.io/endpointslice" {
			continue
		}
		var files []*ast.File
		for name := range strings.FieldsSeq(fields[3]) {
			file, err := parser.ParseFile(fset, filepath.Join(dir, name), nil, 0)
			requireNoError(t, err)
			files = append(files, file)
		}
		info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}}
		_, err := config.Check(path, fset, files, info)
		requireNoError(t, err)
		for _, file := range files {
			for _, decl := range file.Decls {
				name := fset.Position(decl.Pos()).String()
				if f, ok := decl.(*ast.FuncDecl); ok {
					name = info.Defs[f.Name].(*types.Func).FullName()
				}
				graph[name] = inspectDecl(strings.TrimPrefix(path, modulePath), decl, info)
			}
		}
	}
	return graph
}

func inspectDecl(pkg string, decl ast.Decl, info *types.Info) *sourceFunc {
	f := &sourceFunc{pkg: pkg}
	subresources := map[*ast.Ident]string{}
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr: // the sixth argument of Patch is a subresource
			if s, ok := n.Fun.(*ast.SelectorExpr); ok && s.Sel.Name == "Patch" && len(n.Args) == 6 {
				subresources[s.Sel] = "/(not constant)"
				if v := info.Types[n.Args[5]].Value; v != nil {
					subresources[s.Sel] = "/" + constant.StringVal(v)
				}
			}
		case *ast.Ident:
			if callee, ok := info.Uses[n].(*types.Func); ok {
				name := callee.Origin().FullName()
				f.callees = append(f.callees, name)
				f.calls = append(f.calls, clientCalls(name, subresources[n])...)
			}
		}
		return true
	})
	return f
}

var (
	typedMethod     = regexp.MustCompile(`^\(k8s\.io/.*/typed/(\w+)/\w+\.(\w+[a-zA-Z])(?:Interface|Expansion)\)\.(\w+)$`)
	typedInformer   = regexp.MustCompile(`^k8s\.io/client-go/informers/(\w+)/\w+\.New(?:Filtered)?(\w+)Informer`)
	untypedMethod   = regexp.MustCompile(`^\(k8s\.io/client-go/(?:dynamic|metadata|scale|rest)\.(?:Resource|Scale)?Interface\)\.(\w+)$`)
	untypedInformer = regexp.MustCompile(`^k8s\.io/client-go/\w+/(?:dynamic|metadata)informer\.New`)

	// methodRequests has the verb and subresource of the methods that are not named after their verb.
	methodRequests = map[string][2]string{
		"UpdateStatus": {"update", "/status"}, "UpdateApproval": {"update", "/approval"}, "Finalize": {"update", "/finalize"},
		"Apply": {"patch"}, "ApplyStatus": {"patch", "/status"}, "Bind": {"create", "/binding"}, "Post": {"create"},
		"EvictV1": {"create", "/eviction"},
	}
)

// clientCalls returns the requests that a client-go function makes.
func clientCalls(function, subresource string) []apiCall {
	verbOf := func(method string) (string, string) {
		if r, ok := methodRequests[method]; ok {
			return r[0], r[1]
		}
		return strings.ToLower(method), subresource
	}
	if m := typedMethod.FindStringSubmatch(function); m != nil {
		verb, subresource := verbOf(m[3])
		return []apiCall{typedCall(verb, m[1], m[2], subresource)}
	}
	if m := typedInformer.FindStringSubmatch(function); m != nil {
		return []apiCall{typedCall("list", m[1], m[2], ""), typedCall("watch", m[1], m[2], "")}
	}
	if m := untypedMethod.FindStringSubmatch(function); m != nil && m[1] != "Resource" {
		verb, _ := verbOf(m[1])
		return []apiCall{{verb: verb}}
	}
	if untypedInformer.MatchString(function) {
		return []apiCall{{verb: "list"}, {verb: "watch"}}
	}
	if strings.HasPrefix(function, "(k8s.io/client-go/tools/record.EventRecorder).") {
		return []apiCall{{"create", "", "events"}, {"patch", "", "events"}}
	}
	return nil
}

func typedCall(verb, group, kind, subresource string) apiCall {
	switch group {
	case "apps", "autoscaling", "batch", "policy":
	case "core":
		group = ""
	case "rbac":
		group = "rbac.authorization.k8s.io"
	default:
		group += ".k8s.io"
	}
	plural, _ := meta.UnsafeGuessKindToResource(schema.GroupVersionKind{Kind: strings.TrimSuffix(kind, "Metrics")})
	return apiCall{verb, group, plural.Resource + subresource}
}

// callsFrom returns the API calls that can be reached from the packages under dir, each with a function that makes it.
func (g callGraph) callsFrom(dir string) map[apiCall]string {
	calls, visited := map[apiCall]string{}, map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		if g[name] == nil || visited[name] {
			return
		}
		visited[name] = true
		for _, call := range g[name].calls {
			calls[call] = name
		}
		for _, callee := range g[name].callees {
			visit(callee)
		}
	}
	for name, f := range g {
		if strings.HasPrefix(f.pkg+"/", dir+"/") {
			visit(name)
		}
	}
	return calls
}
