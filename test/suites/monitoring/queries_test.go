package monitoring

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/test/fleet"
)

const exampleDir = "examples/kube-prometheus-stack/"

func readSource(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(fleet.Top(), path))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

type query struct{ title, expr string }

// A panel is a Grafana dashboard, row or panel.
type panel struct {
	Title        string
	Panels, Rows []panel
	Targets      []struct{ Expr string }
}

var variableMatcher = regexp.MustCompile(`(\w+)\s*=~?\s*"[^"]*\$[a-z{][^"]*"`)

// queries returns the queries of p and its children, with every variable set to "all".
func (p panel) queries(parent string) (all []query) {
	for _, target := range p.Targets {
		if target.Expr != "" {
			expr := strings.ReplaceAll(target.Expr, "$__rate_interval", "5m")
			if strings.HasPrefix(expr, "scalar(") { // Without data, this would return NaN instead of nothing.
				expr = strings.TrimPrefix(expr, "scalar")
			}
			all = append(all, query{parent + p.Title, variableMatcher.ReplaceAllString(expr, `$1=~".*"`)})
		}
	}
	for _, child := range slices.Concat(p.Panels, p.Rows) {
		all = append(all, child.queries(parent+p.Title+": ")...)
	}
	return all
}

func dashboardQueries(t *testing.T, text string) []query {
	t.Helper()
	var dashboard panel
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil {
		t.Fatal(err)
	}
	queries := dashboard.queries("")
	if len(queries) == 0 {
		t.Fatalf("the dashboard %q has no queries", dashboard.Title)
	}
	return queries
}

// promQLToken captures a series selector. The alternatives before it consume everything else that contains a word.
var promQLToken = regexp.MustCompile(`(?i)#.*|"[^"]*"|\[[^\]]*\]|\d[\w.]*` +
	`|(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)|\w+\s*\(` +
	`|(?:and|or|unless|bool|offset|group_left|group_right|sum|min|max|avg|count|group|topk|bottomk|stddev|stdvar|quantile|count_values)(?:\s|$)` +
	`|([a-z_:][\w:]*(?:\s*\{(?:"[^"]*"|[^}"])*\})?)`)

func selectors(expr string) (found []string) {
	for _, match := range promQLToken.FindAllStringSubmatch(expr, -1) {
		if match[1] != "" {
			found = append(found, strings.Join(strings.Fields(match[1]), " "))
		}
	}
	return found
}

func metricName(selector string) string {
	name, _, _ := strings.Cut(selector, "{")
	return strings.TrimSpace(name)
}

func TestSelectors_SkipOtherWords(t *testing.T) {
	got := selectors("# too slow\n" + `sum by (le) (rate(a_b{c=~"d{2}"}[5m] offset 1h)) > bool 1e3 or on (e) count:up0 * group_left label_join(up, "f")` +
		` + stdvar by(g) (count_values without(h) ("i", j))`)
	if want := []string{`a_b{c=~"d{2}"}`, "count:up0", "up", "j"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The references are generated from the source.
func TestDashboard_NamesExistingMetrics(t *testing.T) {
	reference := readSource(t, "docs/reference/metrics-controld.md") + readSource(t, "docs/reference/metrics-noded.md")
	fromLibraries := []string{"up", "apiserver_request_total", "process_cpu_seconds_total", "process_resident_memory_bytes"}
	for _, q := range dashboardQueries(t, readSource(t, exampleDir+"dashboard.json")) {
		for _, selector := range selectors(q.expr) {
			name := strings.TrimSuffix(metricName(selector), "_bucket")
			if !strings.Contains(reference, "\n| `"+name+"` |") && !slices.Contains(fromLibraries, name) {
				t.Errorf("%s: no daemon defines %s", q.title, name)
			}
		}
	}
}

func TestValues_ExcludeOnlyPodVolumesFromNodeExporter(t *testing.T) {
	_, rest, _ := strings.Cut(readSource(t, exampleDir+"values.yaml"), "mount-points-exclude=")
	pattern, _, _ := strings.Cut(rest, "\n")
	for path, want := range map[string]bool{"/var/lib/noded/pods/1/volumes/token": true, "/var/lib/kubelet/pods/1": true, "/var/lib/noded": false, "/": false} {
		if got := regexp.MustCompile(pattern).MatchString(path); got != want {
			t.Errorf("%s: got excluded = %t, want %t", path, got, want)
		}
	}
}

func TestValues_ReplaceTheAlertsThatFireInAHealthyCluster(t *testing.T) {
	var values struct {
		DefaultRules struct{ Disabled map[string]bool }
	}
	if err := yaml.Unmarshal([]byte(readSource(t, exampleDir+"values.yaml")), &values); err != nil {
		t.Fatal(err)
	}
	rules := readSource(t, "examples/prometheus/rules.yaml")
	for alert, replacement := range map[string]string{
		"etcdHighNumberOfLeaderChanges": "TripodLeaderChangesOften",
		"NodeClockNotSynchronising":     "TripodTimeNotSynchronized",
		"KubeNodeNotReady":              "TripodNodeNotReady",
		"KubeNodeUnreachable":           "TripodNodeDown",
		"KubeletInstanceUnreachable":    "TripodTargetDown",
		"KubeProxyInstanceUnreachable":  "TripodTargetDown",
		"TargetDown":                    "TripodTargetDown",
	} {
		if !values.DefaultRules.Disabled[alert] {
			t.Errorf("the chart's alert %s is enabled, want it disabled", alert)
		}
		if !strings.Contains(rules, "alert: "+replacement+"\n") {
			t.Errorf("there is no alert %s, want it in place of %s", replacement, alert)
		}
	}
}
