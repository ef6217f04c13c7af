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

// Report returns the tables that the benchmark prints, except those without results.
func (all Results) Report() string {
	var text strings.Builder
	for _, section := range []struct{ name, body string }{
		{"cost", all.cost()}, {"sizing", all.sizing()}, {"aims", all.aims()}, {"comparison", all.comparison()},
		{"objectives", all.objectives()}, {"million", all.million()}, {"conditions", all.conditions()},
	} {
		if section.body != noResults {
			fmt.Fprintf(&text, "\n## %s\n\n%s", section.name, section.body)
		}
	}
	return text.String()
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
	return r.label(map[string]string{Tripod: "Tripod", Cost: "One peer", Release: "Commit " + Release, Upstream: "Upstream"}[r.Side])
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

// metricRows omits a metric that none of the runs has measured.
func (all Results) metricRows(header []string, metrics ...Metric) [][]string {
	rows := [][]string{header}
	for _, m := range metrics {
		if slices.ContainsFunc(all, func(r *Run) bool { return r.cell(m) != notMeasured }) {
			rows = append(rows, all.row(func(r *Run) string { return r.cell(m) }, m.Title))
		}
	}
	return rows
}

func (all Results) cost() string {
	r := all.largest(Cost, 1)
	if r.Nodes == 0 {
		return noResults
	}
	return Results{r}.figureTable(PodRequests, PodWrites, PodAllocation, PodCPU, PodCollections, LivePerPod, LivePerNode,
		IdleRequests, IdleAllocation, IdleCPU, IdleCollections, LiveHeap, AnonymousMemory, FileMemory,
		EmptyLiveHeap, EmptyAnonymousMemory, EmptyFileMemory)
}

func (all Results) sizing() string {
	runs := all.series(Tripod, 3).withQuiet()
	if len(runs) == 0 {
		return noResults
	}
	return table(runs.metricRows(runs.row((*Run).size, "Three peers"), Services, Policies, IdleRequests, IdleCPUOfPeer, IdleCPU, IdleMachineLoad, PodCPU, PodMachineLoad, EndpointCPU,
		Memory, AnonymousMemory, LiveHeap, PeakMemory, StoreSize, Disk, Bind, EndpointDelay, NodeSync, IdleCPUOfNodes)) + runs.saturationNote()
}

func (all Results) aims() string {
	ours := all.largest(Tripod, 3)
	if ours.Nodes == 0 {
		return noResults
	}
	return append(Results{ours}, Results{all.find(Release, 3, ours.Nodes)}.measured()...).aimTable(ours.size(), 150_000,
		[]limit{{Failover, 3}, {Restart, 10}, {ours.FillElections(), 0}, {LoadElections, 0}, {RelativePodCPU, 1.2}, {Memory, 2048}},
		PeakMemory, IdleMachineLoad, PodMachineLoad, GCPercent, Scheduling, SchedulingCollections, SchedulingAssists,
		SchedulingAlone, SchedulingAloneCollections, SchedulingAloneAssists, Reconnect, Relists, FailoverElections, DisruptedPods, FailedProbes)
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
	runs := append(Results{ours}, Results{all.find(Release, 3, nodes), upstream}.measured()...)
	return runs.comparisonTable() + "\n" + ours.ratioAims(upstream) + runs.saturationNote()
}

// ratioAims judges the aims for 1,000 nodes. Most say how many times as large upstream's figure should be.
func (r *Run) ratioAims(upstream *Run) string {
	const pods = 30_000
	rows := [][]string{{r.size(), "Measured", "Aim", "Result"}}
	for _, aim := range []struct {
		Metric
		ratio float64
	}{{PodCPU, 3}, {IdleCPU, 4}, {MutatingCall, 1.5}, {EmptyMemory, 2.2}, {Failover, 10}} {
		ratio, verdict := notMeasured, notMeasured
		ours, theirs := r.Values[aim.Key], upstream.Values[aim.Key]
		if theirs > 0 {
			verdict = r.aimVerdict(limit{aim.Metric, theirs / aim.ratio}, pods)
			if ours > 0 {
				ratio = fmt.Sprintf("%.2f", theirs/ours)
			}
		}
		rows = append(rows, []string{aim.Title + " (upstream / Tripod)", ratio, fmt.Sprint(aim.ratio), verdict})
	}
	l := limit{Scheduling, 100}
	return table(append(rows, []string{l.Title, r.cell(l.Metric), l.Format(l.max), r.aimVerdict(l, pods)}))
}

func (all Results) comparisonTable() string {
	return all.figureTable(Failover, Restart, all[0].FillElections(), IdleCPU, PodCPU, Memory, EmptyMemory, EmptyAnonymousMemory,
		Bind, Scheduling, SchedulingAlone, PodStartup, MutatingCall, LeaseRenewal, EventWrite, OtherMutatingCall, ClusterList, EndpointDelay)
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
	return Results{r}.aimTable("One peer, "+r.size(), 1_000_000, []limit{{PeakMemory, 10 << 10}, {LiveHeapByPods, 4.5}, {Bind, 100}, {Restart, 60}},
		RestartBind, DisruptedPods, Memory, LiveHeap, IdleCPU, IdleCPUOfNodes, IdleMachineLoad, StoreSize, Disk, Services, Policies)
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
