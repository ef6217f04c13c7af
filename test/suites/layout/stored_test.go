package layout

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

const storePage = "docs/develop/stored-formats.md"

var (
	dataFileName     = regexp.MustCompile(`^[\w/.-]*\w\.(json|jsonl|age|bin|db|mark)$`)
	fileConstantName = regexp.MustCompile(`(File|FileName)$`)
	stateDirName     = regexp.MustCompile(`([sS]tateDir|RootDir|[rR]untimeDir|\.Root)$`)

	// storesNothing are the folders that hold no part of the daemons, or only read the state of others.
	storesNothing = []string{"test/...", "cmd/tripod-pack/pack/...", "packaging/...", "examples/...", "features/supply/supplytest", "test/harness/testrelease",
		"features/diagnostics/hostdiagnostics", "internal/imagearchive", "features/diagnostics/peer/supportbundle", "nodeagent/cgroups",
		"features/diagnostics/node/hostcheck", "features/diagnostics/node/nodeprobe"}
	// notStored are names that look like Tripod's stored data, with what they are instead.
	notStored = map[string]string{
		"/tripod/fencing0":    "the end of a key range",
		"backup-site":         "the temporary files of a running backup",
		"/etc/ceph/ceph.conf": "Ceph's",
		"/etc/nftables.conf":  "the operator's firewall",
		"bcrypt.py":           "an empty Python module for the manager of Ceph",
		"boot_id":             "the kernel's",
		"config.json":         "the operator's registry credentials",
		"pulled.json":         "a temporary file",
		"time-sync.disabled":  "the operator's setting",
		"raft.db":             "migrated from builds before the first release",
		"authentication.yaml": "a temporary file of the API server",
		"authorization.yaml":  "a temporary file of the API server",
		"encryption.yaml":     "a temporary file of the API server",
		"audit-policy.yaml":   "a temporary file of the API server",
		"apiserver":           "the directory of those temporary files",
		"etcd.sock":           "a socket",
		"/var/lib/calico/mtu": "Calico's",
		".vol_data.json":      "a temporary file",
		"seccomp":             "the operator's profiles",

		"secrets/ceph.keyring": "Ceph's, in the operator's export of the site file",

		"/sys/fs/cgroup/unified/cgroup.controllers": "the kernel's",
	}
)

func TestStoredFormats_SourceNamesAreListed(t *testing.T) {
	bad, err := checkStoredNames(checkout(t))
	holds(t, bad, err)
}

// Names that are computed at run time are found in what the releases really wrote.
func TestStoredFormats_ReleasedNamesAreListed(t *testing.T) {
	listed := listedFormats(checkout(t)[storePage])
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		for _, name := range slices.Concat(host.Files(), slices.Collect(maps.Keys(host.Values("/tripod/")))) {
			if notStored[path.Base(name)] == "" && !listed.has(name) {
				t.Errorf("%s has no numbered row for %s", storePage, name)
			}
		}
	})
}

func TestCheckStoredNames_FindsUnlistedNames(t *testing.T) {
	const page = "# Stored formats\n| `/tripod/a/b`, `/tripod/c/ID`, a.json, dir/NAME.json | 1 | b.json |\n| c.json | Unnumbered |\n"
	for declaration, want := range map[string]int{
		`const prefix = "/tripod/a/"; const key = prefix + "b"`:     0,
		`const prefix = "/tripod/a/"; const key = prefix + "other"`: 1,
		`const prefix, route = "/tripod/c/", "/tripod/v1/x"`:        0,
		`var files = []string{"a.json", "b.json", "c.json"}`:        2,
		`const markerFile = "marker"`:                               1,
		`const name = "x"; var _ = filepath.Join(c.StateDir, name)`: 1,
	} {
		if got, err := checkStoredNames(tree{storePage: page, "p/p.go": "package p; " + declaration}); err != nil || len(got) != want {
			t.Errorf("%s: got %q (%v), want %d unlisted names", declaration, got, err, want)
		}
	}
}

// formatList holds the words in the first column of the rows that have a format number. A word in capitals within a path
// stands for any text.
type formatList []string

func listedFormats(page string) (list formatList) {
	_, section, _ := strings.Cut(page, "# Stored formats\n")
	for _, row := range regexp.MustCompile(`(?m)^\|([^|]*)\| \d+[ ,]`).FindAllStringSubmatch(section, -1) {
		// Prose does not count: a name is in backticks, or has a dot or a slash inside.
		for _, word := range regexp.MustCompile("`[^` ]+`|[\\w/-]*[./][\\w./-]*\\w").FindAllString(row[1], -1) {
			list = append(list, strings.Trim(word, "`"))
		}
	}
	return list
}

var placeholder = regexp.MustCompile(`[A-Z]{2,}`)

// has reports whether the list covers a key, a key prefix, or a file or directory.
func (l formatList) has(name string) bool {
	return slices.ContainsFunc(l, func(listed string) bool {
		isKey := strings.HasPrefix(name, "/tripod/")
		switch {
		case isKey != strings.HasPrefix(listed, "/tripod/"):
			return false
		case isKey && strings.HasSuffix(name, "/"):
			return strings.HasPrefix(listed, name)
		case !isKey && slices.Contains(strings.Split(listed, "/"), path.Base(name)), name == listed:
			return true
		}
		if !strings.Contains(listed, "/") || !placeholder.MatchString(listed) {
			return false
		}
		return regexp.MustCompile("(^|/)" + placeholder.ReplaceAllString(regexp.QuoteMeta(listed), ".+") + "$").MatchString(name)
	})
}

// checkStoredNames returns the keys and files that the source names and the page does not list.
func checkStoredNames(tr tree) (bad []string, err error) {
	files, constants := map[string]*ast.File{}, map[string]stringConstants{}
	for _, name := range tr.names(".go") {
		dir := path.Dir(name)
		if strings.HasSuffix(name, "_test.go") || within(dir, storesNothing) {
			continue
		}
		if files[name], err = parser.ParseFile(token.NewFileSet(), name, tr[name], parser.SkipObjectResolution); err != nil {
			return nil, err
		}
		if constants[dir] == nil {
			constants[dir] = stringConstants{}
		}
		constants[dir].addFrom(files[name])
	}
	listed := listedFormats(tr[storePage])
	for file, syntax := range files {
		for _, name := range storedNames(syntax, constants[path.Dir(file)]) {
			if notStored[name] == "" && notStored[path.Base(name)] == "" && !listed.has(name) {
				bad = append(bad, fmt.Sprintf("%s: %s has no numbered row in %s: add one, or add the name to notStored", file, name, storePage))
			}
		}
	}
	slices.Sort(bad)
	return slices.Compact(bad), nil
}

// storedNames returns the strings that are store keys, have the extension of a data file, are declared as a file name, or
// are joined to a state directory.
func storedNames(file *ast.File, constants stringConstants) (names []string) {
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.ValueSpec:
			for i, value := range n.Values {
				if fileConstantName.MatchString(n.Names[i].Name) {
					names = append(names, constants.value(value))
				}
			}
		case *ast.CallExpr:
			if len(n.Args) > 1 && types.ExprString(n.Fun) == "filepath.Join" && stateDirName.MatchString(types.ExprString(n.Args[0])) {
				names = append(names, constants.value(n.Args[len(n.Args)-1]))
			}
		case *ast.BasicLit, *ast.BinaryExpr:
			s := constants.value(n.(ast.Expr))
			if strings.HasPrefix(s, "/tripod/") && !strings.HasPrefix(s, "/tripod/v1") || dataFileName.MatchString(s) {
				names = append(names, s)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// stringConstants holds the expressions of a package's constants.
type stringConstants map[string]ast.Expr

func (c stringConstants) addFrom(file *ast.File) {
	for _, declaration := range file.Decls {
		if group, ok := declaration.(*ast.GenDecl); ok && group.Tok == token.CONST {
			for _, spec := range group.Specs {
				for i, value := range spec.(*ast.ValueSpec).Values {
					c[spec.(*ast.ValueSpec).Names[i].Name] = value
				}
			}
		}
	}
}

// value returns "" unless x is a constant string.
func (c stringConstants) value(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.BasicLit:
		s, _ := strconv.Unquote(x.Value) // A number gives "".
		return s
	case *ast.Ident:
		return c.value(c[x.Name])
	case *ast.BinaryExpr:
		if left, right := c.value(x.X), c.value(x.Y); x.Op == token.ADD && left != "" && right != "" {
			return left + right
		}
	}
	return ""
}
