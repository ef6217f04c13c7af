package scalereport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
)

const (
	notMeasured = "–"
	noResults   = "This has not been measured.\n"
)

// Sections are the tables of the report that the benchmark prints.
var Sections = []struct {
	Name   string
	Format func(Results) string
}{
	{"sizing", Results.sizing}, {"aims", Results.aims}, {"comparison", Results.comparison},
	{"objectives", Results.objectives}, {"million", Results.million}, {"conditions", Results.conditions},
}

// Format returns a value with its unit.
func (m Metric) Format(value float64) string {
	if value < 100 {
		value, _ = strconv.ParseFloat(strconv.FormatFloat(value, 'g', 3, 64), 64) // The text is always a number.
		return strings.TrimSpace(strconv.FormatFloat(value, 'f', -1, 64) + " " + m.Unit)
	}
	return strings.TrimSpace(thousands(int(value+0.5)) + " " + m.Unit)
}

func thousands(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", thousands(n/1000), n%1000)
}

func (r *Run) size() string {
	return r.label(thousands(r.Nodes) + " nodes, " + thousands(r.Pods) + " pods")
}

func (r *Run) name() string {
	return r.label(map[string]string{Tripod: "Tripod", Release: "Commit " + Release, Upstream: "Upstream"}[r.Side])
}

func (r *Run) stalled(m Metric) bool { return r.Stalls[m.Part] != "" || r.Stalls["fill"] != "" }

func (r *Run) cell(m Metric) string {
	if value, ok := r.Values[m.Key]; ok {
		return m.Format(value)
	}
	if r.stalled(m) {
		return "stalled"
	}
	return notMeasured
}

// limit is the highest value of a metric that passes.
type limit struct {
	Metric
	max float64
}

func (r *Run) verdict(l limit) string {
	value, ok := r.Values[l.Key]
	if !ok && !r.stalled(l.Metric) {
		return notMeasured
	}
	return passIf(ok && value <= l.max)
}

// aimVerdict judges an aim only at the size for which it is set, and passes no figure that may be too low.
func (r *Run) aimVerdict(l limit, pods int) string {
	switch verdict := r.verdict(l); {
	case r.Pods < pods:
		return notMeasured
	case l.Metric == RelativePodCPU && verdict == passIf(true) && r.Values[PodMachineLoad.Key] > 90,
		(l.Metric == PeakMemory || l.Metric == LoadElections) && verdict == passIf(true) && len(r.Stalls) > 0:
		return "inconclusive"
	default:
		return verdict
	}
}

func passIf(passed bool) string {
	if passed {
		return "pass"
	}
	return "**fail**"
}

// table aligns the columns, so that the Markdown is also readable in a terminal.
func table(rows [][]string) string {
	rule := make([]string, len(rows[0]))
	for column := range rule {
		width := 3
		for _, row := range rows {
			width = max(width, len([]rune(row[column])))
		}
		rule[column] = strings.Repeat("-", width-1) + ":"
		if column == 0 {
			rule[column], width = strings.Repeat("-", width), -width
		}
		for _, row := range rows {
			row[column] = fmt.Sprintf("%*s", width, row[column])
		}
	}
	var text strings.Builder
	for _, row := range slices.Insert(rows, 1, rule) {
		text.WriteString("| " + strings.Join(row, " | ") + " |\n")
	}
	return text.String()
}

func (all Results) row(cell func(*Run) string, first ...string) []string {
	for _, r := range all {
		first = append(first, cell(r))
	}
	return first
}

func (all Results) metricRows(header []string, metrics ...Metric) [][]string {
	rows := [][]string{header}
	for _, m := range metrics {
		rows = append(rows, all.row(func(r *Run) string { return r.cell(m) }, m.Title))
	}
	return rows
}

func (all Results) sizing() string {
	runs := all.series(Tripod, 3).withQuiet()
	if len(runs) == 0 {
		return noResults
	}
	return table(runs.metricRows(runs.row((*Run).size, "Three peers"), Services, Policies, IdleRequests, IdleCPUOfPeer, IdleCPU, IdleMachineLoad, PodCPU, PodMachineLoad, EndpointCPU,
		Memory, PeakMemory, StoreSize, Disk, Bind, EndpointDelay, NodeSync, IdleCPUOfNodes)) + runs.saturationNote()
}

func (all Results) aims() string {
	ours := all.largest(Tripod, 3)
	if ours.Nodes == 0 {
		return noResults
	}
	return Results{ours, all.find(Release, 3, ours.Nodes)}.aimTable(ours.size(), 150_000,
		[]limit{{Failover, 3}, {Restart, 10}, {ours.FillElections(), 0}, {LoadElections, 0}, {RelativePodCPU, 1.2}, {Memory, 1536}, {Scheduling, 100}},
		PeakMemory, IdleMachineLoad, PodMachineLoad, SchedulingAlone, Reconnect, Relists, FailoverElections, DisruptedPods, FailedProbes)
}

// aimTable judges the first run. The figures with quiet nodes follow the verdict, and never affect it.
func (all Results) aimTable(title string, pods int, aims []limit, others ...Metric) string {
	var rows [][]string
	runs := all.withQuiet()
	add := func(title string, cell func(*Run) string, aim, result string) {
		rows = append(rows, slices.Insert(runs.row(cell, title), 1+len(all), aim, result))
	}
	add(title, (*Run).name, "Aim", "Result")
	for _, l := range aims {
		add(l.Title, func(r *Run) string { return r.cell(l.Metric) }, l.Format(l.max), all[0].aimVerdict(l, pods))
	}
	for _, m := range others {
		add(m.Title, func(r *Run) string { return r.cell(m) }, "", "")
	}
	return table(rows) + runs.saturationNote()
}

// saturationNote names the runs whose figures were limited by the machine.
func (all Results) saturationNote() string {
	var names []string
	for _, r := range all {
		if r.Saturated() {
			names = append(names, fmt.Sprintf("%s (%s nodes)", r.name(), thousands(r.Nodes)))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "\n**Idle nodes alone saturated the machine** for " + strings.Join(names, " and ") + ". Those times include waiting for a CPU, and the idle CPU is a lower bound.\n"
}

func (all Results) comparison() string {
	upstream := all.largest(Upstream, 3)
	nodes := cmp.Or(upstream.Nodes, all.largest(Release, 3).Nodes)
	ours := all.find(Tripod, 3, nodes)
	if ours.Pods == 0 {
		return noResults
	}
	runs := Results{ours, all.find(Release, 3, nodes), upstream}
	text := runs.comparisonTable()
	if a, b := ours.Values[Failover.Key], upstream.Values[Failover.Key]; a > 0 && b > 0 && nodes >= 1000 {
		text += fmt.Sprintf("\nAfter the leader is killed, Tripod binds a pod %.1f times as fast as upstream. The aim is 10 times: %s.\n", b/a, passIf(b/a >= 10))
	}
	return text + runs.saturationNote()
}

func (all Results) comparisonTable() string {
	return all.figureTable(Failover, Restart, all[0].FillElections(), IdleCPU, PodCPU, Memory,
		Bind, Scheduling, SchedulingAlone, PodStartup, MutatingCall, ClusterList, EndpointDelay)
}

// figureTable shows runs of the same size side by side.
func (all Results) figureTable(metrics ...Metric) string {
	return table(all.metricRows(all.row((*Run).name, all[0].size()), metrics...))
}

func (all Results) objectives() string {
	runs := all.series(Tripod, 3).withQuiet()
	if len(runs) == 0 {
		return noResults
	}
	rows := [][]string{runs.row((*Run).size, "Upstream's SLO", "Limit")}
	for _, l := range []limit{{MutatingCall, 1000}, {ReadCall, 1000}, {NamespaceList, 30_000}, {ClusterList, 30_000}, {PodStartup, 5000}} {
		rows = append(rows, runs.row(func(r *Run) string {
			return strings.TrimSuffix(r.cell(l.Metric)+", "+r.verdict(l), ", "+notMeasured)
		}, l.Title, l.Format(l.max)))
	}
	return table(rows) + runs.saturationNote()
}

func (all Results) million() string {
	r := all.largest(Tripod, 1)
	if r.Nodes == 0 {
		return noResults
	}
	return Results{r}.aimTable("One peer, "+r.size(), 1_000_000, []limit{{PeakMemory, 8192}, {Bind, 100}, {Restart, 60}},
		RestartBind, DisruptedPods, Memory, IdleCPU, IdleCPUOfNodes, IdleMachineLoad, StoreSize, Disk, Services, Policies)
}

// conditions lists how each cluster was run, and why it stalled.
func (all Results) conditions() string {
	var lines []string
	for _, r := range all.withQuiet() {
		name := r.Side
		if r.Peers == 1 {
			name += " with one peer"
		}
		if line := fmt.Sprintf("- %s: %s.\n", name, r.Conditions); !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
		partsByReason := map[string][]string{}
		for _, part := range slices.Sorted(maps.Keys(r.Stalls)) {
			partsByReason[r.Stalls[part]] = append(partsByReason[r.Stalls[part]], part)
		}
		for _, reason := range slices.Sorted(maps.Keys(partsByReason)) {
			firstLine, _, _ := strings.Cut(reason, "\n") // A reason can quote a whole response, such as that of /readyz.
			lines = append(lines, fmt.Sprintf("- %s, %s, no result for `%s`: %s.\n", name, r.size(), strings.Join(partsByReason[reason], "`, `"), docgen.Escape(firstLine)))
		}
	}
	return cmp.Or(strings.Join(lines, ""), noResults)
}
