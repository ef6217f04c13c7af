package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Abbreviate joins the first three names and counts the others.
func Abbreviate(names []string) string {
	const shown = 3
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// WriteSummary prints one line for each host.
func (r Report) WriteSummary(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(table, "HOST\tQUORUM\tPODS\tMOVE\tOUTAGES")
	for _, host := range r.Hosts {
		quorum, moving := "survives", 0
		if !host.Quorum.Survives {
			quorum = "lost"
		}
		for _, pod := range host.Pods {
			if pod.Outcome == Moves {
				moving++
			}
		}
		var outages []string
		if host.CephProblem != "" {
			outages = append(outages, "volumes on Ceph")
		}
		for _, outcome := range []Outcome{Stops, Unknown, Interrupted} {
			for _, impact := range slices.Concat(host.Workloads, host.Services) {
				if impact.Outcome == outcome {
					outages = append(outages, fmt.Sprintf("%s (%s)", impact, impact.describeOutcome()))
				}
			}
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%s\n", host.Name, quorum, len(host.Pods), moving, cmp.Or(Abbreviate(outages), "none"))
	}
	fmt.Fprintln(table, "\nEach line assumes the loss of only that host. Add a host's name to the command for details.")
	return table.Flush()
}

// WriteDetails prints every pod, workload and Service of each host.
func (r Report) WriteDetails(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	for _, host := range r.Hosts {
		host.writeOverview(table, r.Scenario)
		if len(host.Pods) == 0 {
			fmt.Fprintln(table, "  No pod is affected.")
		} else {
			fmt.Fprintln(table, "\nPOD\tOUTCOME\tDETAILS")
		}
		for _, pod := range host.Pods {
			fmt.Fprintf(table, "%s/%s\t%s\t%s\n", pod.Namespace, pod.Name, strings.ToLower(string(pod.Outcome)), pod.details())
		}
		for i, impact := range slices.Concat(host.Workloads, host.Services) {
			if i == 0 {
				fmt.Fprintln(table, "\nWORKLOAD OR SERVICE\tREADY\tREMAIN\tMOVE\tOUTCOME")
			}
			fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%s\n", impact, impact.Ready, impact.Remaining, impact.Moving, impact.describeOutcome())
		}
	}
	return table.Flush()
}

func (h Host) writeOverview(out io.Writer, scenario Scenario) {
	event, verb := "fails", "keeps"
	if scenario == Drain {
		event = "is drained and shut down"
	}
	if !h.Quorum.Survives {
		verb = "loses"
	}
	fmt.Fprintf(out, "If %s %s:\n", h.Name, event)
	fmt.Fprintf(out, "  The control plane %s its quorum, with %d of %d voters (%d required).\n", verb, h.Quorum.Remaining, h.Quorum.Voters, h.Quorum.Required)
	if h.Fenced {
		fmt.Fprintln(out, "  The node would be fenced.")
	} else if h.NotFencedBecause != "" {
		fmt.Fprintf(out, "  The node would not be fenced, because %s.\n", h.NotFencedBecause)
	}
	if h.CephProblem != "" {
		fmt.Fprintf(out, "  Volumes on Ceph can become unavailable: %s.\n", h.CephProblem)
	}
	for _, budget := range h.BlockingBudgets {
		fmt.Fprintf(out, "  The PodDisruptionBudget %s can keep the drain from finishing.\n", budget)
	}
}

func (p Pod) details() string {
	parts := []string{p.Reason + ": " + strings.TrimSuffix(p.Message, ".")}
	if p.Outcome == Moves {
		parts[0] = "to " + p.To + formatDelay(" after ", p.AfterSeconds)
		if p.Message != "" {
			parts = append(parts, p.Message)
		}
	}
	if p.StartsHost {
		parts = append(parts, "the autoscaler has to start that host first")
	}
	if len(p.Preempts) > 0 {
		parts = append(parts, "preempts "+Abbreviate(p.Preempts))
	}
	if p.PreemptedBy != "" {
		parts = append(parts, "preempted by "+p.PreemptedBy)
	}
	return strings.Join(parts, "; ")
}

func (i Impact) describeOutcome() string {
	if i.Message != "" {
		return strings.ToLower(string(i.Outcome)) + ": " + i.Message
	}
	return strings.ToLower(string(i.Outcome)) + formatDelay(" for at least ", i.AfterSeconds)
}

func formatDelay(prefix string, seconds int64) string {
	if seconds == 0 {
		return ""
	}
	return prefix + (time.Duration(seconds) * time.Second).String()
}
