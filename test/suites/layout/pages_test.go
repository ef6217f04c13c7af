package layout

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// What pages say that a test can look up is looked up here: headings that links lead to,
// flags, keys of the configuration, metrics and files.
func TestDocs_ReferencesAreValid(t *testing.T) {
	for name, rule := range pageRules {
		t.Run(name, func(t *testing.T) { holds(t, rule(checkout(t)), nil) })
	}
}

var pageRules = map[string]func(tree) []string{
	"headings": checkHeadingLinks, "flags": checkFlags, "keys": checkConfigKeys, "metrics": checkMetrics, "files": checkMentionedPathsExist,
	"index": checkIndexLinksToEveryPage, "decisions": checkDecisionIndexTitles, "nodeagent": checkSubpackageList, "versions": checkKubernetesVersions,
}

var (
	codeBlockPattern   = regexp.MustCompile("(?ms)^```.*?^```$")
	headingPattern     = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	nonSlugCharPattern = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	inlineCodePattern  = regexp.MustCompile("`([^`\n]+)`")
)

// checkHeadingLinks finds links to a part of a page that has no such heading.
func checkHeadingLinks(tr tree) []string {
	var bad []string
	for _, n := range tr.names(".md") {
		for _, m := range link.FindAllStringSubmatch(tr[n], -1) {
			to, part, ok := strings.Cut(m[1], "#")
			if !ok || strings.Contains(to, "://") {
				continue
			}
			page := n
			if to != "" {
				page = path.Join(path.Dir(n), to)
			}
			there := slices.ContainsFunc(headingPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(tr[page], ""), -1), func(h []string) bool {
				return strings.ReplaceAll(nonSlugCharPattern.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == part
			})
			if !there {
				bad = append(bad, fmt.Sprintf("%s links to %s, and %s has no such heading", n, m[1], page))
			}
		}
	}
	return bad
}

// checkFlags finds commands of the daemons, in code, with flags that they do not take.
func checkFlags(tr tree) []string {
	var bad []string
	for _, d := range []string{"controld", "noded"} {
		_, flags, err := commandsOf(tr, d)
		if err != nil {
			return []string{err.Error()}
		}
		flags = append(flags, "help")
		call := regexp.MustCompile(`(^|[^-a-z/.])` + d + `( [^|;#(]*)`)
		for _, n := range tr.names(".md") {
			var code []string
			inFence := false
			for _, line := range strings.Split(tr[n], "\n") {
				if strings.HasPrefix(strings.TrimSpace(line), "```") {
					inFence = !inFence
				}
				if inFence || strings.HasPrefix(line, "    ") {
					code = append(code, line)
				} else {
					for _, m := range inlineCodePattern.FindAllStringSubmatch(line, -1) {
						code = append(code, m[1])
					}
				}
			}
			for _, c := range code {
				for _, m := range call.FindAllStringSubmatch(c, -1) {
					for _, w := range strings.Fields(m[2]) {
						f, ok := strings.CutPrefix(w, "--")
						f, _, _ = strings.Cut(f, "=")
						if ok && f != "" && !slices.Contains(flags, f) {
							bad = append(bad, fmt.Sprintf("%s has `%s`, and %s takes no --%s", n, strings.TrimSpace(c), d, f))
						}
					}
				}
			}
		}
	}
	return bad
}

var configKeyPattern = regexp.MustCompile(`^[a-z][A-Za-z0-9]+$`)

// checkConfigKeys finds keys in the first column of tables headed "key" that the packaged
// configuration files do not have.
func checkConfigKeys(tr tree) []string {
	var bad []string
	for _, n := range tr.names(".md") {
		if n == "docs/reference/config-site.md" { // Its tables are generated from the type of the site file.
			continue
		}
		keys := false
		for _, line := range strings.Split(tr[n], "\n") {
			cells := strings.Split(line, "|")
			if len(cells) < 3 {
				keys = false
				continue
			}
			if strings.EqualFold(strings.TrimSpace(cells[1]), "key") {
				keys = true
				continue
			}
			for _, m := range inlineCodePattern.FindAllStringSubmatch(cells[1], -1) {
				if k := m[1]; keys && configKeyPattern.MatchString(k) && !strings.Contains(tr["packaging/deb/controld.yaml"]+tr["packaging/deb/noded.yaml"], "\n#"+k+":") {
					bad = append(bad, fmt.Sprintf("%s explains the key %s, which neither controld.yaml nor noded.yaml has", n, k))
				}
			}
		}
	}
	return bad
}

var tripodMetricPattern = regexp.MustCompile("`((?:tripod_(?:raft|controller)_|tripod_dataplane_|noded_|controld_)([a-z_]*[a-z]))(?:\\{[^`]*)?`")

// checkMetrics finds metrics of this tree that no program has. Some are put together of
// a prefix and a name.
func checkMetrics(tr tree) []string {
	var source strings.Builder
	for _, n := range tr.names(".go") {
		if !strings.HasSuffix(n, "_test.go") {
			source.WriteString(tr[n])
		}
	}
	there := source.String()
	var bad []string
	for _, n := range tr.names(".md") {
		for _, m := range tripodMetricPattern.FindAllStringSubmatch(tr[n], -1) {
			if !strings.Contains(there, `"`+m[1]+`"`) && !strings.Contains(there, `"`+m[2]+`"`) {
				bad = append(bad, fmt.Sprintf("%s speaks of the metric %s, which is not there", n, m[1]))
			}
		}
	}
	return bad
}

var repoPathPattern = regexp.MustCompile("`([a-z]+(?:/[a-zA-Z0-9_.-]+)+|[a-z/]+\\.go)/?`")

var symbolSuffixPattern = regexp.MustCompile(`\.[A-Z][A-Za-z0-9]*$`) // as in store/x.Name

// runtimeConfigKeys are Kubernetes' names for groups of APIs, which look like folders below api.
var runtimeConfigKeys = []string{"api/all", "api/ga", "api/beta", "api/alpha"}

// checkMentionedPathsExist finds files and folders, in code, below a top folder of this tree, that are not there.
func checkMentionedPathsExist(tr tree) []string {
	dirs := map[string]bool{}
	for n := range tr {
		for d := path.Dir(n); d != "."; d = path.Dir(d) {
			dirs[d] = true
		}
	}
	var bad []string
	for _, n := range tr.names(".md") {
		for _, m := range repoPathPattern.FindAllStringSubmatch(tr[n], -1) {
			if slices.Contains(runtimeConfigKeys, m[1]) {
				continue
			}
			top, _, subpackageLinePattern := strings.Cut(m[1], "/")
			file := symbolSuffixPattern.ReplaceAllString(m[1], "")
			if _, ok := tr[file]; subpackageLinePattern && dirs[top] && !ok && !dirs[file] {
				bad = append(bad, fmt.Sprintf("%s names %s, which is not there", n, m[1]))
			}
		}
	}
	return bad
}

// checkIndexLinksToEveryPage finds pages that the index of the manual does not link to. The decision records
// have their own index.
func checkIndexLinksToEveryPage(tr tree) []string {
	const index = "docs/README.md"
	var bad []string
	for _, n := range tr.names(".md") {
		page, inManual := strings.CutPrefix(n, "docs/")
		isDecision := path.Dir(page) == "decisions" && path.Base(page) != "README.md"
		if inManual && !isDecision && n != index && !strings.Contains(tr[index], "]("+page+")") {
			bad = append(bad, index+" does not lead to "+n)
		}
	}
	return bad
}

var decisionRowPattern = regexp.MustCompile(`(?m)^\| \[(\d+)\]\(([^)]+)\) \| (.+) \|$`)

// checkDecisionIndexTitles compares the titles of the index of decisions with the pages'.
func checkDecisionIndexTitles(tr tree) []string {
	var bad []string
	listed := map[string]bool{"docs/decisions/README.md": true}
	for _, m := range decisionRowPattern.FindAllStringSubmatch(tr["docs/decisions/README.md"], -1) {
		page := "docs/decisions/" + m[2]
		listed[page] = true
		title, _, _ := strings.Cut(tr[page], "\n")
		if !strings.EqualFold(title, "# "+m[1]+": "+m[3]) {
			bad = append(bad, fmt.Sprintf("the index of decisions calls %s %q, and its title is %q", m[2], m[3], title))
		}
	}
	for _, n := range tr.names(".md") {
		if strings.HasPrefix(n, "docs/decisions/") && !listed[n] {
			bad = append(bad, "the index of decisions leaves out "+n)
		}
	}
	return bad
}

var subpackageLinePattern = regexp.MustCompile(`(?m)^//\t([a-z]+) `)

// checkSubpackageList compares the list in nodeagent's package comment with the packages below it.
func checkSubpackageList(tr tree) []string {
	said, there := map[string]bool{}, map[string]bool{}
	for _, m := range subpackageLinePattern.FindAllStringSubmatch(tr["nodeagent/doc.go"], -1) {
		said[m[1]] = true
	}
	for _, n := range tr.names(".go") {
		if parts := strings.Split(n, "/"); parts[0] == "nodeagent" && len(parts) == 3 {
			there[parts[1]] = true
		}
	}
	var bad []string
	for p := range there {
		if !said[p] {
			bad = append(bad, "nodeagent/doc.go leaves out "+p)
		}
	}
	for p := range said {
		if !there[p] {
			bad = append(bad, "nodeagent/doc.go lists "+p+", which is not there")
		}
	}
	return bad
}

var (
	kubernetesRequirePattern = regexp.MustCompile(`(?m)^\s*k8s\.io/kubernetes (v(\d+\.\d+)\S*)`)
	userAgentVersionPattern  = regexp.MustCompile(`"kube-[a-z]+/(\d[0-9.]*)"`) // as a client calls itself
)

// checkKubernetesVersions finds those who say by hand that they are another Kubernetes than go.mod requires.
func checkKubernetesVersions(tr tree) []string {
	m := kubernetesRequirePattern.FindStringSubmatch(tr["go.mod"])
	if m == nil {
		return []string{"go.mod requires no k8s.io/kubernetes"}
	}
	var bad []string
	for _, n := range []string{"controlplane/apiserver/config.go", "nodeagent/node/node.go"} {
		if !strings.Contains(tr[n], `Version = "`+m[1]+`"`) {
			bad = append(bad, fmt.Sprintf("%s names another version of Kubernetes than go.mod, %s", n, m[1]))
		}
	}
	for _, n := range tr.names(".go") {
		for _, a := range userAgentVersionPattern.FindAllStringSubmatch(tr[n], -1) {
			if a[1] != m[2] && !strings.HasSuffix(n, "_test.go") {
				bad = append(bad, fmt.Sprintf("%s calls itself %s, and go.mod requires Kubernetes %s", n, a[0], m[2]))
			}
		}
	}
	return bad
}

func TestDocChecks_DetectInvalidReferences(t *testing.T) {
	for name, c := range map[string]struct {
		rule string
		tree tree
		want string // part of the one complaint; empty: none
	}{
		"a heading":            {"headings", tree{"a.md": "# One (two), `three`\n[x](#one-two-three) [y](b.md#z)", "b.md": "## Z\n"}, ""},
		"no heading":           {"headings", tree{"a.md": "[y](b.md#z)", "b.md": "```\n# Z\n```\n"}, "no such heading"},
		"a flag":               {"flags", tree{"cmd/noded/main.go": commands, "a.md": "`noded go --fast=1 | x --slow`\n\n    noded --config\n"}, ""},
		"no flag":              {"flags", tree{"cmd/noded/main.go": commands, "a.md": "`noded go --slow`"}, "takes no --slow"},
		"no flag, in a block":  {"flags", tree{"cmd/noded/main.go": commands, "a.md": "    noded go --slow  # x\n"}, "takes no --slow"},
		"no flag, in a fence":  {"flags", tree{"cmd/noded/main.go": commands, "a.md": "```sh\nnoded go --slow\n```\nnoded --prose\n"}, "takes no --slow"},
		"a key":                {"keys", tree{"packaging/deb/noded.yaml": "\n#one: 1\n", "a.md": "| key | x |\n|---|---|\n| `one` | |\n\n| what |\n| `two` |"}, ""},
		"no key":               {"keys", tree{"a.md": "| key | x |\n|---|---|\n| `one` | |"}, "explains the key one"},
		"a metric":             {"metrics", tree{"a.go": `"noded_x" "y_total"`, "a.md": "`noded_x`, `tripod_raft_y_total{a=\"b\"}`"}, ""},
		"no metric":            {"metrics", tree{"a.md": "`noded_x`"}, "metric noded_x"},
		"a file":               {"files", tree{"x/y/z.go": "", "a.md": "`x/y/z.go`, `x/y`, `x/y.Name`, `x/y/`, `w/v.go`, `/x/w`"}, ""},
		"no file":              {"files", tree{"x/y/z.go": "", "a.md": "`x/y/w.go`"}, "names x/y/w.go"},
		"an index":             {"index", tree{"docs/README.md": "[x](x.md)", "docs/x.md": ""}, ""},
		"a page nobody finds":  {"index", tree{"docs/README.md": "x.md", "docs/x.md": ""}, "does not lead to docs/x.md"},
		"a page in a folder":   {"index", tree{"docs/README.md": "[x](a/x.md)", "docs/a/x.md": "", "docs/decisions/a.md": ""}, ""},
		"the wrong folder":     {"index", tree{"docs/README.md": "[x](x.md)", "docs/a/x.md": ""}, "does not lead to docs/a/x.md"},
		"a decision":           {"decisions", tree{"docs/decisions/README.md": "| [0001](a.md) | Do it |\n", "docs/decisions/a.md": "# 0001: do it\n"}, ""},
		"another title":        {"decisions", tree{"docs/decisions/README.md": "| [0001](a.md) | Do it |\n", "docs/decisions/a.md": "# 0001: do not\n"}, "calls a.md"},
		"a decision left out":  {"decisions", tree{"docs/decisions/a.md": "# 0001: do it\n"}, "leaves out"},
		"a package":            {"nodeagent", tree{"nodeagent/doc.go": "//\tx  is\n", "nodeagent/x/a.go": "", "nodeagent/x/y/a.go": ""}, ""},
		"a package left out":   {"nodeagent", tree{"nodeagent/doc.go": "", "nodeagent/x/a.go": ""}, "leaves out x"},
		"a package too much":   {"nodeagent", tree{"nodeagent/doc.go": "//\tx  is\n"}, "lists x"},
		"no version in go.mod": {"versions", tree{}, "requires no"},
		"another version": {"versions", tree{"go.mod": "\tk8s.io/kubernetes v1.2.4\n", "controlplane/apiserver/config.go": `Version = "v1.2.4"`,
			"nodeagent/node/node.go": `Version = "v1.2.3"`}, "node.go names another"},
		"another client's name": {"versions", tree{"go.mod": "\tk8s.io/kubernetes v1.3.4\n", "controlplane/apiserver/config.go": `Version = "v1.3.4"`,
			"nodeagent/node/node.go": `Version = "v1.3.4"`, "a.go": `"kube-probe/1.2" "kube-x/1.3"`}, "kube-probe/1.2"},
	} {
		bad := pageRules[c.rule](c.tree)
		switch {
		case c.want == "" && len(bad) > 0:
			t.Errorf("%s is refused: %v", name, bad)
		case c.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], c.want)):
			t.Errorf("%s: got %q, want one complaint with %q", name, bad, c.want)
		}
	}
}
