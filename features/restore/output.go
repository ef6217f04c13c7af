package restore

import (
	"fmt"
	"io"
	"strconv"
	"strings"
)

const (
	// The text output shows this many fields of an object, and this many characters of a value.
	maxPrintedFields = 20
	maxPrintedValue  = 60
	// detailIndent aligns details with the object's name.
	detailIndent = "           "
)

// PrintDifferences writes the result of Compare as text.
func PrintDifferences(w io.Writer, differences []Difference) {
	counts := map[Change]int{}
	for _, d := range differences {
		counts[d.Change]++
		fmt.Fprintf(w, "%-8s %s\n", d.Change, printable(d.String()))
		printFields(w, d.Fields)
		if d.Reason != "" {
			fmt.Fprintln(w, detailIndent+printable(d.Reason))
		}
	}
	fmt.Fprintf(w, "Since the snapshot: %d deleted, %d changed, %d added.\n", counts[Deleted], counts[Changed], counts[Added])
}

// Print writes the step as text. retrying marks its error as temporary.
func (s *Step) Print(w io.Writer, retrying bool) {
	switch {
	case retrying:
		fmt.Fprintf(w, "%-8s %s: %s\n", "retrying", printable(s.String()), printable(s.Error))
		return
	case s.Error != "":
		fmt.Fprintf(w, "%-8s %s: %s\n", "FAILED", printable(s.String()), printable(s.Error))
		return
	}
	fmt.Fprintf(w, "%-8s %s\n", s.Action, printable(s.String()))
	printFields(w, s.Fields)
	if s.Note != "" {
		fmt.Fprintln(w, detailIndent+printable(s.Note))
	}
	if s.Warning != "" {
		fmt.Fprintln(w, detailIndent+"warning: "+printable(s.Warning))
	}
}

// PrintPreview writes a plan that has not been applied.
func (p *Plan) PrintPreview(w io.Writer) {
	for _, step := range p.Steps {
		step.Print(w, false)
	}
	planned := func(action Action) int { return p.count(func(s *Step) bool { return s.Action == action }) }
	fmt.Fprintf(w, "Namespace %s: %d to create, %d to revert, %d with a warning.\n", p.Namespace, planned(Create), planned(Revert), p.Warnings())
}

// PrintResult writes the steps that Cluster.Apply does not report as progress, and the totals.
func (p *Plan) PrintResult(w io.Writer) {
	for _, step := range p.Steps {
		if !step.writes() {
			step.Print(w, false)
		}
	}
	done := func(action Action) int { return p.count(func(s *Step) bool { return s.Done && s.Action == action }) }
	fmt.Fprintf(w, "Namespace %s: %d created, %d reverted, %d with a warning.\n", p.Namespace, done(Create), done(Revert), p.Warnings())
}

func printFields(w io.Writer, fields []FieldChange) {
	for i, f := range fields {
		if i == maxPrintedFields {
			fmt.Fprintf(w, "%sand %d more; -o json shows all fields\n", detailIndent, len(fields)-i)
			return
		}
		was, is := excerpts(f.Snapshot, f.Current)
		fmt.Fprintf(w, "%s%s: %s in the snapshot, %s now\n", detailIndent, printable(f.Path), printable(was), printable(is))
	}
}

// excerpts shortens two long values to the part where they begin to differ.
func excerpts(a, b string) (string, string) {
	first, second := []rune(a), []rune(b)
	common := 0
	for common < min(len(first), len(second)) && first[common] == second[common] {
		common++
	}
	excerpt := func(value []rune) string {
		if len(value) <= maxPrintedValue {
			return string(value)
		}
		start := max(0, common-maxPrintedValue/3)
		end := min(len(value), start+maxPrintedValue)
		shown := string(value[start:end])
		if start > 0 {
			shown = "..." + shown
		}
		if end < len(value) {
			shown += "..."
		}
		return shown
	}
	return excerpt(first), excerpt(second)
}

// printable quotes text that contains characters that a terminal would interpret.
func printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}
