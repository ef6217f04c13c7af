package fields

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	_ "k8s.io/kubernetes/pkg/features" // It registers the feature gates.

	"github.com/tripod-cluster/tripod/controlplane/featuregates"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
)

const repoRoot = "../../../" // the repository root

// entry records how Tripod handles one field.
type entry struct {
	line                   int
	verdict, verdictDetail string
	used                   bool
}

// readEntries parses fields.txt. Each section starts with a type name or "annotations" and has one indented line per
// field.
func readEntries(t *testing.T) map[string]*entry {
	t.Helper()
	b, err := os.ReadFile("fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]*entry{}
	kind := ""
	for i, l := range strings.Split(string(b), "\n") {
		switch {
		case l == "" || l[0] == '#':
			continue
		case l[0] != '\t':
			kind = l
			continue
		}
		f := strings.SplitN(strings.TrimSpace(l), " ", 3)
		key := kind + "." + f[0]
		if len(f) < 2 || out[key] != nil {
			t.Fatalf("fields.txt:%d: %q is a duplicate or does not have the form FIELD VERDICT …", i+1, l)
		}
		out[key] = &entry{line: i + 1, verdict: f[1], verdictDetail: strings.Join(f[2:], "")}
	}
	return out
}

// moduleDir returns the directory of a dependency.
func moduleDir(name string) (string, error) {
	b, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", name).Output()
	if dir := strings.TrimSpace(string(b)); err == nil && dir != "" {
		return dir, nil
	}
	return "", fmt.Errorf("module %s is not here: %w", name, err)
}

// parsedSourceFile is a parsed Go file of this repository, or of a dependency if its path starts with k8s.io/.
type parsedSourceFile struct {
	selectors      map[string]bool // names after a dot
	stringLiterals string          // all string literals, separated by newlines
}

type sourceCache struct {
	files       map[string]*parsedSourceFile
	dirByModule map[string]string
}

func (s *sourceCache) read(path string) (*parsedSourceFile, error) {
	if f := s.files[path]; f != nil {
		return f, nil
	}
	at := repoRoot + path
	if parts := strings.SplitN(path, "/", 3); parts[0] == "k8s.io" {
		m := parts[0] + "/" + parts[1]
		if s.dirByModule[m] == "" {
			dir, err := moduleDir(m)
			if err != nil {
				return nil, err
			}
			s.dirByModule[m] = dir
		}
		at = filepath.Join(s.dirByModule[m], parts[2])
	}
	if strings.HasSuffix(path, "_test.go") {
		return nil, fmt.Errorf("%s does nothing for users", path)
	}
	f, err := parser.ParseFile(token.NewFileSet(), at, nil, 0)
	if err != nil {
		return nil, err
	}
	out := &parsedSourceFile{selectors: map[string]bool{}}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			out.selectors[n.Sel.Name] = true
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil && n.Kind == token.STRING {
				out.stringLiterals += text + "\n"
			}
		}
		return true
	})
	s.files[path] = out
	return out, nil
}

// setField sets the field at the index path in v, allocating pointers and slices along the way.
func setField(v reflect.Value, path []int) {
	switch {
	case v.Kind() == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		setField(v.Elem(), path)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		if v.Len() == 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		}
		setField(v.Index(0), path)
	case len(path) > 0:
		setField(v.Field(path[0]), path[1:])
	case v.CanInt():
		v.SetInt(1)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	}
}

func podWithFieldSet(path []int) *v1.Pod {
	p := &v1.Pod{}
	if len(path) > 0 {
		setField(reflect.ValueOf(&p.Spec), path)
	}
	return p
}

// minimalHost returns a host without any optional capability.
func minimalHost(t *testing.T) unmet.Host {
	t.Helper()
	s, err := unmet.AllowSysctls(nil)
	if err != nil {
		t.Fatal(err)
	}
	return unmet.Host{GroupsPolicy: func() bool { return false }, Sysctls: s}
}

var pathAndQuotedTextPattern = regexp.MustCompile(`^(\S+) "(.+)"$`)

// check verifies the entry for the given Go field. path is the field's index path in a PodSpec, or nil for other types.
func (w *entry) check(t *testing.T, src *sourceCache, field string, path []int) error {
	switch w.verdict {
	case "done":
		if w.verdictDetail == "" {
			return fmt.Errorf("name the file that does it")
		}
		for _, f := range strings.Fields(w.verdictDetail) {
			file, name, ok := strings.Cut(f, ":")
			if !ok {
				name = field
			}
			s, err := src.read(file)
			if err != nil {
				return err
			}
			if !s.selectors[name] {
				return fmt.Errorf("%s does not look at .%s", file, name)
			}
		}
	case "refused", "told":
		isReported := func(p *v1.Pod) bool { return unmet.Refuse(p, minimalHost(t)) != nil }
		if w.verdict == "told" {
			isReported = func(p *v1.Pod) bool { return len(unmet.IgnoredSettings(p)) > 0 }
		}
		if path == nil {
			return fmt.Errorf("only fields of a pod's spec are %s", w.verdict)
		}
		if isReported(podWithFieldSet(path[:len(path)-1])) || !isReported(podWithFieldSet(path)) {
			return fmt.Errorf("a pod with it is not %s for it", w.verdict)
		}
	case "says":
		m := pathAndQuotedTextPattern.FindStringSubmatch(w.verdictDetail)
		if m == nil {
			return fmt.Errorf(`write FILE "what its message has"`)
		}
		s, err := src.read(m[1])
		if err != nil {
			return err
		}
		if !strings.Contains(s.stringLiterals, m[2]) {
			return fmt.Errorf("%s does not say %q", m[1], m[2])
		}
	case "gated":
		if featuregates.Verdicts[w.verdictDetail] != featuregates.Missing {
			return fmt.Errorf("the feature gate %q is not refused", w.verdictDetail)
		}
		if utilfeature.DefaultFeatureGate.Enabled(featuregate.Feature(w.verdictDetail)) {
			return fmt.Errorf("the feature gate %s is on by default", w.verdictDetail)
		}
	case "none":
		if len(strings.Fields(w.verdictDetail)) < 4 {
			return fmt.Errorf("say why it has no effect")
		}
	default:
		return fmt.Errorf("%q is not one of done, gated, refused, told, says, none", w.verdict)
	}
	return nil
}

func TestFields_AllHaveEntries(t *testing.T) {
	all, src := readEntries(t), &sourceCache{map[string]*parsedSourceFile{}, map[string]string{}}
	seen, enumerations := map[reflect.Type]bool{}, enumerationCache{}
	var walk func(typ reflect.Type, path []int)
	walk = func(typ reflect.Type, path []int) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if seen[typ] || !strings.HasPrefix(typ.PkgPath(), "k8s.io/api/") {
			return
		}
		seen[typ] = true
		if typ.Kind() != reflect.Struct {
			for _, err := range checkValues(t, src, all, sectionName(typ), enumerations.constants(t, typ)) {
				t.Error(err)
			}
			return
		}
		if typ == reflect.TypeFor[v1.EphemeralContainerCommon]() { // the compiler guarantees that both have the same fields
			typ = reflect.TypeFor[v1.Container]()
		}
		for i := range typ.NumField() {
			f := typ.Field(i)
			var to []int
			if path != nil {
				to = append(slices.Clone(path), i)
			}
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous {
				walk(f.Type, to)
				continue
			}
			w := all[sectionName(typ)+"."+name]
			if w == nil {
				t.Errorf("%s.%s has no entry in fields.txt: implement the field, reject it, or warn the user", sectionName(typ), name)
				continue
			}
			if !w.used {
				if err := w.check(t, src, f.Name, to); err != nil {
					t.Errorf("fields.txt:%d: %s.%s: %v", w.line, typ.Name(), name, err)
				}
			}
			w.used = true
			if w.verdict == "done" {
				walk(f.Type, to)
			}
		}
	}
	walk(reflect.TypeFor[v1.PodSpec](), []int{})
	for _, typ := range otherKinds {
		walk(typ, nil)
	}
	for _, prefix := range untypedEnumerations {
		for _, err := range checkValues(t, src, all, prefix, untypedConstants(t, prefix)) {
			t.Error(err)
		}
	}

	for _, key := range upstreamAnnotationKeys(t) {
		w := all["annotations."+key]
		if w == nil {
			t.Errorf("annotation %s has no entry in fields.txt", key)
			continue
		}
		w.used = true
	}
	for key, w := range all {
		name, annotation := strings.CutPrefix(key, "annotations.")
		if !annotation {
			if !w.used {
				t.Errorf("fields.txt:%d: %s is no field of the API, or below one that is not done", w.line, key)
			}
			continue
		}
		switch w.verdict {
		case "told":
			p := &v1.Pod{}
			p.Annotations = map[string]string{name: "1M"}
			if len(unmet.IgnoredSettings(p)) == 0 {
				t.Errorf("fields.txt:%d: a pod with the annotation %s is not told", w.line, name)
			}
		default:
			if err := w.check(t, src, name, nil); err != nil {
				t.Errorf("fields.txt:%d: annotation %s: %v", w.line, name, err)
			}
		}
	}
}

// upstreamAnnotationKeys are those that the API has constants for.
func upstreamAnnotationKeys(t *testing.T) []string {
	t.Helper()
	dir, err := moduleDir("k8s.io/api")
	if err != nil {
		t.Fatal(err)
	}
	f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, "core/v1/annotation_key_constants.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	ast.Inspect(f, func(n ast.Node) bool {
		if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
			// The other constants are values and key prefixes.
			if key, err := strconv.Unquote(l.Value); err == nil && strings.Contains(key, ".") && !strings.HasSuffix(key, "kubectl.kubernetes.io/") {
				out = append(out, key)
			}
		}
		return true
	})
	if len(out) < 10 {
		t.Fatalf("found %q", out)
	}
	return out
}

// An entry that does not match the code must be rejected.
func TestEntryCheck_RejectsFalseEntries(t *testing.T) {
	spec := reflect.TypeFor[v1.PodSpec]()
	src := &sourceCache{map[string]*parsedSourceFile{}, map[string]string{}}
	for _, c := range []struct{ field, verdict, rest, want string }{
		{"HostNetwork", "done", "nodeagent/cri/sandbox.go", ""},
		{"HostNetwork", "done", "nodeagent/images/gc.go", "does not look at .HostNetwork"},
		{"HostNetwork", "done", "nodeagent/nowhere.go", "no such file"},
		{"HostNetwork", "done", "nodeagent/unmet_test.go", "does nothing for users"},
		{"HostNetwork", "done", "", "name the file"},
		{"SchedulingGroup", "refused", "", ""},
		{"HostNetwork", "refused", "", "is not refused"},
		{"HostNetwork", "told", "", "is not told"},
		{"HostUsers", "says", `nodeagent/unmet/unmet.go "does not support user namespaces"`, ""},
		{"HostUsers", "says", `nodeagent/unmet/unmet.go "is done"`, "does not say"},
		{"SchedulingGroup", "gated", "GenericWorkload", ""},
		{"SchedulingGroup", "gated", "StatefulSetRecreateStrategy", "is not refused"},
		{"SchedulingGroup", "gated", "KubeletInUserNamespace", "is on by default"},
		{"HostUsers", "none", "later", "say why"},
		{"HostUsers", "ignored", "nobody asked for it so far", "is not one of"},
	} {
		f, _ := spec.FieldByName(c.field)
		err := (&entry{verdict: c.verdict, verdictDetail: c.rest}).check(t, src, c.field, f.Index)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s %s: %v, want %q", c.field, c.verdict, c.rest, err, c.want)
		}
	}
}
