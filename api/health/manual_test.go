package health

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

const manualDir = "../../docs/"

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// alertName returns the name of the alert that covers a warning, or "" if there is none.
func alertName(d Definition) string {
	if d.Alert != "" || d.OnDemand || d.Severity == SeverityInfo {
		return d.Alert
	}
	name := "Tripod"
	for word := range strings.SplitSeq(string(d.Code), "-") {
		if slices.Contains([]string{"api", "bgp", "bmc", "ca", "dns", "raid", "vip"}, word) {
			word = strings.ToUpper(word)
		}
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return name
}

func checkTable() string {
	names := map[Phase]string{PhasePeer: "peer", PhaseNode: "node", PhaseStatus: "status", PhaseDoctor: "doctor", PhaseUpgrade: "upgrade"}
	var rows []string
	for _, d := range checkDefinitions {
		var phases []string
		for phase := PhasePeer; phase <= PhaseUpgrade; phase <<= 1 {
			if d.phases&phase != 0 {
				phases = append(phases, names[phase])
			}
		}
		rows = append(rows, docgen.Row("`"+string(d.name)+"`", strings.Join(phases, ", "), d.passesIf))
	}
	slices.Sort(rows)
	return docgen.Header("Check", "Phases", "Passes if") + strings.Join(rows, "")
}

func TestManual_WarningListIsCurrent(t *testing.T) {
	const file = manualDir + "reference/warnings.md"
	page, err := docgen.FillBlocks(readFile(t, file), func(block string) (string, error) {
		if block == "checks" {
			return checkTable(), nil
		}
		table := docgen.Header("Code", "Meaning", "Next step")
		for _, d := range Catalog() {
			if d.Severity != Severity(block) {
				continue
			}
			meaning, nextStep := docgen.Escape(d.Title)+".", docgen.Escape(d.NextStep)
			if alert := alertName(d); alert != "" {
				meaning += " Alert: `" + alert + "`."
			}
			if d.Page != "" {
				name, _, _ := strings.Cut(d.Page, "#")
				heading, _, _ := strings.Cut(readFile(t, manualDir+name), "\n")
				nextStep += fmt.Sprintf(" See [%s](../%s).", strings.TrimPrefix(heading, "# "), d.Page)
			}
			table += docgen.Row("`"+string(d.Code)+"`", meaning, nextStep)
		}
		return table, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	docgen.Compare(t, file, page)
}

const generatedRulesMarker = "\n# `make docs` generates the rest of this file from the catalog of health warnings.\n"

// ruleFormat aggregates by node. The peers' series lack that label, so all peers together fire one alert.
const ruleFormat = `  - alert: %s
    expr: max by (code, node) (tripod_health_warnings{code=%q}) > 0
    for: %s
    labels: {severity: %s}
    annotations:
      summary: %q
      description: %q
`

func TestManual_AlertRulesAreCurrent(t *testing.T) {
	const file = "../../examples/prometheus/rules.yaml"
	const details = " For details, run {{ with $labels.node }}`noded status` on {{ . }}{{ else }}`controld status` on the peers{{ end }}."
	delays := map[Severity]string{SeverityCritical: "5m", SeverityWarning: "15m"}
	written, _, _ := strings.Cut(readFile(t, file), generatedRulesMarker)
	rules := written + generatedRulesMarker + "- name: tripod-health\n  rules:\n"
	for _, d := range Catalog() {
		name := alertName(d)
		if name == "" {
			continue
		}
		if d.Alert == "" {
			rules += fmt.Sprintf(ruleFormat, name, d.Code, delays[d.Severity], d.Severity, d.Title+".", d.NextStep+details)
		}
		if got := strings.Count(rules, "- alert: "+name+"\n"); got != 1 {
			t.Errorf("%s: got %d rules named %s, want 1", d.Code, got, name)
		}
	}
	docgen.Compare(t, file, rules)
}
