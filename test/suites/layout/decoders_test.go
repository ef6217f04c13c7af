package layout

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// yamlDecoders has, by import path, the functions that decode YAML without limits.
var yamlDecoders = map[string]*regexp.Regexp{
	"sigs.k8s.io/yaml":                                regexp.MustCompile(`^(Unmarshal|YAMLToJSON|JSONToYAML)`),
	"go.yaml.in/yaml/v2":                              regexp.MustCompile(`^(Unmarshal|UnmarshalStrict|NewDecoder)$`),
	"go.yaml.in/yaml/v3":                              regexp.MustCompile(`^(Unmarshal|NewDecoder)$`),
	"gopkg.in/yaml.v2":                                regexp.MustCompile(`^(Unmarshal|UnmarshalStrict|NewDecoder)$`),
	"gopkg.in/yaml.v3":                                regexp.MustCompile(`^(Unmarshal|NewDecoder)$`),
	"k8s.io/apimachinery/pkg/util/yaml":               regexp.MustCompile(`^(Unmarshal|ToJSON|NewYAML.*Decoder)`),
	"k8s.io/client-go/tools/clientcmd":                regexp.MustCompile(`^(Load|BuildConfig|GetConfigFromFile|RESTConfigFrom|NewClientConfigFromBytes|New.*DeferredLoading)`),
	"k8s.io/apiserver/pkg/util/webhook":               regexp.MustCompile(`^LoadKubeconfig$`),
	"k8s.io/apiserver/pkg/audit/policy":               regexp.MustCompile(`^LoadPolicy`),
	"helm.sh/helm/v4/pkg/chart/v2/loader":             regexp.MustCompile(`^Load`),
	"helm.sh/helm/v4/pkg/release/v1/util":             regexp.MustCompile(`^SortManifests$`),
	"tags.cncf.io/container-device-interface/pkg/cdi": regexp.MustCompile(`^(Parse|Read)Spec$`),
}

var (
	// universalDecoder matches the methods of a codec factory whose decoders try YAML if the input is not JSON or protobuf.
	universalDecoder = regexp.MustCompile(`^Universal(Decoder|Deserializer)$`)
	// limitCheck matches the functions of internal/host/inputlimit that measure YAML, and those that wrap them.
	limitCheck = regexp.MustCompile(`^(CheckYAML|CheckYAMLFile|ReadYAMLFile|AddYAML|CheckStream|check[A-Za-z]*Limits)$`)
)

const (
	builtInYAML  = "the YAML is built into the program"
	storedObject = "the API server has encoded the object, as protobuf or JSON"
)

// uncheckedDecoders lists the functions that may decode YAML without a check of their own, with the reason.
var uncheckedDecoders = map[string]string{
	"internal/host/inputlimit.checkUnmeasured":             "it is part of the check",
	"cmd/internal/kubectlplugin.root":                      "apiSource.checkLimits precedes each use of the loader",
	"controllers/clusternetworkpolicy.embeddedCRD":         builtInYAML,
	"controllers/loadbalancer.definition":                  builtInYAML,
	"features/diagnostics/peer/supportbundle.decodeObject": storedObject,
	"controlplane/apiserver/splice.MarshalYAMLItem":        storedObject,
	"controlplane/hostclient.storedNodes":                  storedObject,
	"features/restore/restorestate.decode":                 storedObject,
	"features/restore/restorestate.decodeBuiltInObject":    storedObject,
	"features/restore/restorestate.decodeRule":             storedObject,
	"features/restore/restorestate.fewestReplicas":         storedObject,
	"features/restore/restorestate.readRecord":             storedObject,
	"internal/host/inputlimit.AddYAML":                     "it is the check",
	"features/restore.decode":                              storedObject,
	"features/restore.ensureHoldPolicy":                    builtInYAML,
	"api/machine.InstallCRD":                               builtInYAML,
	"nodeagent/static.decode":                              "Parse has checked the manifest",
}

// firstUncheckedDecoder returns the first decoder that a declaration uses before any check of the limits, or "".
func firstUncheckedDecoder(declaration ast.Decl, imported map[string]string) (decoder string) {
	checked := false
	ast.Inspect(declaration, func(node ast.Node) bool {
		if checked || decoder != "" {
			return false
		}
		switch node := node.(type) {
		case *ast.CallExpr:
			if name, ok := node.Fun.(*ast.Ident); ok {
				checked = limitCheck.MatchString(name.Name)
			}
		case *ast.SelectorExpr:
			checked = limitCheck.MatchString(node.Sel.Name)
			if universalDecoder.MatchString(node.Sel.Name) {
				decoder = node.Sel.Name
			}
			if pkg, ok := node.X.(*ast.Ident); ok {
				if functions := yamlDecoders[imported[pkg.Name]]; functions != nil && functions.MatchString(node.Sel.Name) {
					decoder = pkg.Name + "." + node.Sel.Name
				}
			}
		}
		return true
	})
	return decoder
}

var majorVersionSuffix = regexp.MustCompile(`[./]v[0-9]+$`)

func importsByName(file *ast.File) map[string]string {
	imported := map[string]string{}
	for _, spec := range file.Imports {
		importPath := strings.Trim(spec.Path.Value, `"`)
		name := path.Base(majorVersionSuffix.ReplaceAllString(importPath, ""))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imported[name] = importPath
	}
	return imported
}

func checkDecoders(tr tree, exempt map[string]string) (bad []string, _ error) {
	unused := maps.Clone(exempt)
	for _, name := range tr.names(".go") {
		dir := path.Dir(name)
		if strings.HasSuffix(name, "_test.go") || within(dir, []string{"test/...", "internal/testsupport/..."}) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, tr[name], parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("parse: %w", err)
		}
		imported := importsByName(file)
		for _, declaration := range file.Decls {
			decoder, function := firstUncheckedDecoder(declaration, imported), dir
			if decoder == "" {
				continue
			}
			if f, ok := declaration.(*ast.FuncDecl); ok {
				function += "." + f.Name.Name
			}
			delete(unused, function)
			if exempt[function] == "" {
				bad = append(bad, fmt.Sprintf("%s calls %s without limits: use yamlfile, kubeconfigfile or inputlimit", function, decoder))
			}
		}
	}
	for _, function := range slices.Sorted(maps.Keys(unused)) {
		bad = append(bad, function+" needs no exemption: remove it from uncheckedDecoders")
	}
	return bad, nil
}

func TestYAMLIsDecodedWithinLimits(t *testing.T) {
	bad, err := checkDecoders(checkout(t), uncheckedDecoders)
	holds(t, bad, err)
}

func TestCheckDecoders_FindsUncheckedCalls(t *testing.T) {
	for _, c := range []struct {
		imported, body string
		wantComplaint  bool
	}{
		{imported: `"sigs.k8s.io/yaml"`, body: "yaml.Unmarshal(text, &v)", wantComplaint: true},
		{imported: `"go.yaml.in/yaml/v3"`, body: "yaml.NewDecoder(r)", wantComplaint: true},
		{imported: `other "sigs.k8s.io/yaml"`, body: "convert := other.YAMLToJSON", wantComplaint: true},
		{imported: `"k8s.io/client-go/tools/clientcmd"`, body: `clientcmd.BuildConfigFromFlags("", path)`, wantComplaint: true},
		{imported: `"k8s.io/client-go/kubernetes/scheme"`, body: "scheme.Codecs.UniversalDeserializer()", wantComplaint: true},
		{imported: `"sigs.k8s.io/yaml"`, body: "yaml.Unmarshal(text, &v); inputlimit.File.CheckYAML(text)", wantComplaint: true},
		{imported: `"sigs.k8s.io/yaml"`, body: "inputlimit.File.CheckYAML(text); yaml.Unmarshal(text, &v)"},
		{imported: `"sigs.k8s.io/yaml"`, body: "yaml.Marshal(v)"},
	} {
		bad, err := checkDecoders(tree{"x/a.go": "package x\nimport " + c.imported + "\nfunc f() {" + c.body + "}"}, nil)
		if err != nil || len(bad) > 0 != c.wantComplaint {
			t.Errorf("%s: got %q and %v, want a complaint: %t", c.body, bad, err, c.wantComplaint)
		}
	}
}
