package cli

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode/utf8"
)

// ScreenWidth is the number of columns at which text is wrapped. A longer word, such as an image name, is not broken.
const ScreenWidth = 100

// NewTable returns a writer that aligns tab-separated columns below the optional headers. Its Flush method writes the
// table and reports any error.
func NewTable(w io.Writer, headers ...string) *tabwriter.Writer {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(headers) > 0 {
		fmt.Fprintln(table, strings.Join(headers, "\t"))
	}
	return table
}

// Wrap breaks text between words into lines of at most width.
func Wrap(text string, width int) []string {
	lines := []string{""}
	for _, word := range strings.Fields(text) {
		last := &lines[len(lines)-1]
		switch {
		case *last == "":
			*last = word
		case utf8.RuneCountInString(*last)+1+utf8.RuneCountInString(word) <= width:
			*last += " " + word
		default:
			lines = append(lines, word)
		}
	}
	return lines
}

// Plural formats a count with its noun, as in "1 image" and "2 images".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Mebibytes formats a number of bytes.
func Mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }
