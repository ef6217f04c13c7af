package layout

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// layers lists the top-level folders from the top down. A folder imports only from itself and from later layers.
var layers = [][]string{
	{"test"},
	{"cmd", "examples", "packaging"},
	{"features"},
	{"controlplane"},
	{"nodeagent", "controllers"},
	{"dataplane", "scheduling", "etcdapi"},
	{"raftfsm", "api"},
	{"internal"},
	{"store"},
}

// A ban keeps packages from importing others, also through further packages of this module. See within for the patterns.
type ban struct {
	packages, never []string
	reason          string
}

var (
	kubernetes   = []string{"k8s.io/...", "sigs.k8s.io/..."}
	serviceModes = []string{"dataplane/iptables", "dataplane/ipvs", "dataplane/nftables"}
)

var bans = []ban{
	{
		packages: []string{"cmd/noded/...", "features/*/node/...", "nodeagent/..."},
		never:    []string{"features/*/peer/...", "controlplane/...", "controllers/...", "raftfsm", "api/peer"},
		reason:   "a node contains nothing of the control plane",
	},
	{
		packages: []string{"cmd/controld/...", "features/*/peer/...", "controlplane/..."},
		never:    []string{"features/*/node/...", "nodeagent"},
		reason:   "a peer contains nothing of the node agent",
	},
	{
		packages: []string{"controllers/...", "scheduling/...", "features/*/controllers/..."},
		never:    []string{"store", "raftfsm", "controlplane/..."},
		reason:   "the scheduler and the controllers reach the cluster only through Kubernetes clients",
	},
	{
		packages: []string{"store", "raftfsm", "etcdapi/..."},
		never:    kubernetes,
		reason:   "the store does not depend on Kubernetes",
	},
	{
		packages: []string{"store"},
		never:    []string{"os", "net", "net/http", "go.etcd.io/etcd/client/...", "go.etcd.io/bbolt", "github.com/hashicorp/..."},
		reason:   "the store is a state machine without I/O",
	},
	{
		packages: slices.Concat([]string{"dataplane"}, serviceModes),
		never:    kubernetes,
		reason:   "a Service mode sees the model, and no Kubernetes types",
	},
	{
		packages: []string{"api/fencing", "features/fencing/node/fencingagent"},
		never:    []string{"k8s.io/..."},
		reason:   "the lease protocol must work without Kubernetes",
	},
	{
		packages: []string{"api/...", "internal/host/...", "internal/kube/...", "dataplane/...", "cmd/tripod-pack/...", "cmd/internal/cli"},
		never:    []string{"k8s.io/kubernetes/...", "github.com/hashicorp/raft/..."},
		reason:   "these modules take minutes to compile",
	},
}

// independent lists groups whose members never import each other. What a group shares lies outside it.
var independent = [][]string{
	{"scheduling/plugins/*"},
	{"nodeagent/volumes/csi", "nodeagent/volumes/emptydir", "nodeagent/volumes/hostpath", "nodeagent/volumes/iscsi",
		"nodeagent/volumes/local", "nodeagent/volumes/nfs"},
	serviceModes,
	{"controllers/*"},
}

// competitors are the upstream components that Tripod replaces. Not even a test imports them.
var competitors = []string{
	"k8s.io/kubernetes/pkg/scheduler/...", "k8s.io/kubernetes/pkg/controller/...",
	"k8s.io/kubernetes/pkg/kubelet/...", "k8s.io/kubernetes/pkg/proxy/...",
}

// importGraph has the imports of each package of this module, without those of its tests.
type importGraph map[string][]string

// reachable returns everything that a package imports, directly or through other packages of this module.
func (g importGraph) reachable(from string) []string {
	all, seen := []string{from}, map[string]bool{from: true}
	for i := 0; i < len(all); i++ {
		for _, imported := range g[all[i]] {
			if !seen[imported] {
				seen[imported] = true
				all = append(all, imported)
			}
		}
	}
	return all[1:]
}

// checkImports applies the rules to all code but tests, which may put together any packages.
func checkImports(tr tree) ([]string, error) {
	files, err := tr.goFiles()
	if err != nil {
		return nil, err
	}
	var bad []string
	packages, features := importGraph{}, importGraph{}
	for _, f := range files {
		for _, imported := range f.others {
			if within(imported, competitors) {
				bad = append(bad, fmt.Sprintf("%s imports %s: Tripod replaces that component", f.name, imported))
			}
		}
		if layerOf(f.dir) < 0 {
			bad = append(bad, f.name+" is in no layer: move it to one of the top-level folders in ARCHITECTURE.md")
		}
		if f.test {
			continue
		}
		packages[f.dir] = slices.Concat(packages[f.dir], f.own, f.others)
		for _, imported := range f.own {
			if reason := forbiddenImport(f.dir, imported); reason != "" {
				bad = append(bad, fmt.Sprintf("%s imports %s: %s", f.name, imported, reason))
			}
			if from, to := featureOf(f.dir), featureOf(imported); from != "" && to != "" && from != to {
				features[from] = append(features[from], to)
			}
		}
	}
	return slices.Concat(bad, brokenBans(packages), featureCycles(features)), nil
}

// forbiddenImport returns the reason why one package of this module must not import another, if there is one.
func forbiddenImport(from, to string) string {
	if topFolder(from) != topFolder(to) && layerOf(to) <= layerOf(from) {
		return "imports go only to lower layers"
	}
	for _, group := range independent {
		if within(from, group) && within(to, group) && to != "controllers/runtime" {
			return "the two must be independent"
		}
	}
	return ""
}

func brokenBans(packages importGraph) (bad []string) {
	for _, name := range slices.Sorted(maps.Keys(packages)) {
		dependencies := packages.reachable(name)
		for _, b := range bans {
			i := slices.IndexFunc(dependencies, func(dependency string) bool { return within(dependency, b.never) })
			if i >= 0 && within(name, b.packages) {
				bad = append(bad, fmt.Sprintf("%s depends on %s: %s", name, dependencies[i], b.reason))
			}
		}
	}
	return bad
}

func featureCycles(features importGraph) (bad []string) {
	for _, from := range slices.Sorted(maps.Keys(features)) {
		for _, to := range features.reachable(from) {
			if from < to && slices.Contains(features.reachable(to), from) {
				bad = append(bad, fmt.Sprintf("the features %s and %s depend on each other", from, to))
			}
		}
	}
	return bad
}

func topFolder(dir string) string {
	folder, _, _ := strings.Cut(dir, "/")
	return folder
}

func layerOf(dir string) int {
	return slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, topFolder(dir)) })
}

func featureOf(dir string) string {
	rest, found := strings.CutPrefix(dir, "features/")
	if !found {
		return ""
	}
	return topFolder(rest)
}

func TestCheckImports_FindsEachKindOfViolation(t *testing.T) {
	one := func(file string, paths ...string) tree { return tree{file: imports(paths...)} }
	for name, c := range map[string]struct {
		tree tree
		want string // part of the only complaint, if one is expected
	}{
		"downwards":          {tree: one("features/x/a.go", module+"controlplane/y", module+"store", module+"features/y")},
		"upwards":            {tree: one("api/x/a.go", module+"features/y"), want: "lower layers"},
		"upwards in a test":  {tree: one("api/x/a_test.go", module+"features/y")},
		"sideways":           {tree: one("dataplane/x/a.go", module+"scheduling"), want: "lower layers"},
		"a new folder":       {tree: one("new/a.go", "fmt"), want: "in no layer"},
		"the peer's side":    {tree: one("features/x/node/a.go", module+"features/x/peer"), want: "nothing of the control plane"},
		"the node's side":    {tree: one("features/x/peer/y/a.go", module+"features/x/node"), want: "nothing of the node agent"},
		"a controller":       {tree: one("controllers/x/a.go", module+"controllers/runtime", "k8s.io/client-go/kubernetes")},
		"two controllers":    {tree: one("controllers/x/a.go", module+"controllers/y"), want: "independent"},
		"two Service modes":  {tree: one("dataplane/ipvs/a.go", module+"dataplane/iptables"), want: "independent"},
		"files in the store": {tree: one("store/a.go", "os"), want: "without I/O"},
		"upstream in a test": {tree: one("api/x/a_test.go", "k8s.io/kubernetes/pkg/kubelet/types"), want: "replaces"},
		"a similar name":     {tree: one("controlplane/x/a.go", "k8s.io/kubernetes/pkg/schedulerless")},
		"an indirect import": {
			tree: tree{"raftfsm/a.go": imports(module + "internal/x"), "internal/x/a.go": imports("k8s.io/api/core/v1")},
			want: "raftfsm depends on k8s.io/api/core/v1",
		},
		"a cycle of features": {
			tree: tree{"features/x/a/a.go": imports(module + "features/y/a"), "features/y/b/a.go": imports(module + "features/x/b")},
			want: "depend on each other",
		},
	} {
		bad, err := checkImports(c.tree)
		switch {
		case err != nil:
			t.Errorf("%s: %v", name, err)
		case c.want == "" && len(bad) > 0:
			t.Errorf("%s: got %q, want no complaint", name, bad)
		case c.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], c.want)):
			t.Errorf("%s: got %q, want one complaint with %q", name, bad, c.want)
		}
	}
}
