package health

import (
	"fmt"
	"io"
	"strings"
	"unicode"
)

// Format returns warnings as lines for a terminal. Each message has a line of its own that starts with prefix, and its
// details are indented below it. Consecutive warnings with the same next step show it once.
func Format(prefix string, warnings []Warning) string {
	var b strings.Builder
	for i, w := range warnings {
		details := fmt.Sprintf("%s (%s)", w.Code, w.Severity)
		if !w.Since.IsZero() {
			details += " since " + w.Since.UTC().Format("2006-01-02 15:04:05 MST")
		}
		fmt.Fprintf(&b, "%s%s\n    %s\n", prefix, Printable(w.Message), Printable(details))
		if w.NextStep != "" && (i+1 == len(warnings) || warnings[i+1].NextStep != w.NextStep) {
			fmt.Fprintf(&b, "    Next step: %s\n", Printable(w.NextStep))
		}
	}
	return b.String()
}

// Printable replaces line breaks and other unprintable characters with spaces, so that text from a user or a node cannot
// control a terminal or forge a line.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}

// Truncate cuts a text that is longer than maxBytes, without splitting a character, and then appends "...".
func Truncate(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes], "") + "..."
}

func (r Report) writeText(w io.Writer) error {
	width := len("CHECK")
	for _, result := range r {
		width = max(width, len(result.Check))
	}
	var text strings.Builder
	row := func(check string, status Status, detail string) {
		fmt.Fprintf(&text, "%-*s  %-*s  %s\n", width, check, len(StatusWarning), status, Printable(detail))
	}
	row("CHECK", "STATUS", "DETAIL")
	for _, result := range r {
		row(result.Check, result.Status, result.Message)
		if result.Fix != "" {
			row("", "", "fix: "+result.Fix)
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}
