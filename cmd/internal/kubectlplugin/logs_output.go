package kubectlplugin

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
)

// logPrinter writes records as they arrive, as lines or as the members of one JSON object.
type logPrinter struct {
	out    *bufio.Writer
	asJSON bool
	// isSearch hides the exits of the containers that had no matching line.
	isSearch   bool
	limitBytes int64

	matched map[containerRun]bool
	count   int
	bytes   int64
	// isCut is set once limitBytes has kept a record out.
	isCut bool
}

type containerRun struct {
	podUID, container string
	restart           int
}

func (p *logPrinter) print(r podlogsapi.Record) error {
	if run := (containerRun{r.PodUID, r.Container, r.Restart}); p.isSearch && !p.matched[run] {
		if r.Exit != nil {
			return nil
		}
		if p.matched == nil {
			p.matched = map[containerRun]bool{}
		}
		p.matched[run] = true
	}
	if p.limitBytes > 0 && p.bytes >= p.limitBytes {
		p.isCut = true
		return nil
	}
	p.count, p.bytes = p.count+1, p.bytes+int64(len(r.Text))+1
	if !p.asJSON {
		_, err := p.out.WriteString(formatLogRecord(r))
		return err
	}
	encoded, err := json.Marshal(r)
	if err != nil {
		return err
	}
	separator := ","
	if p.count == 1 {
		separator = recordsStart
	}
	_, err = fmt.Fprintf(p.out, "%s\n%s", separator, encoded)
	return err
}

const recordsStart = `{"records": [`

func (p *logPrinter) finish(missing []podlogsapi.MissingNode) error {
	if p.asJSON {
		encoded, err := json.Marshal(append([]podlogsapi.MissingNode{}, missing...))
		if err != nil {
			return err
		}
		if p.count == 0 {
			fmt.Fprint(p.out, recordsStart)
		}
		fmt.Fprintf(p.out, "\n], \"more\": %t, \"missing\": %s}\n", p.isCut, encoded)
	}
	return p.out.Flush()
}

// formatLogRecord puts a colon before a container's text and none before an exit, so that a line cannot pose as one.
func formatLogRecord(r podlogsapi.Record) string {
	text := ": " + strings.TrimSuffix(r.Text, "\r")
	if r.Truncated {
		text += " [cut]"
	}
	if r.Exit != nil {
		text = " " + describeExit(r)
	}
	return escapeControls(r.Time.UTC().Format("2006-01-02T15:04:05.000Z ")+r.Pod+"/"+r.Container+text) + "\n"
}

func describeExit(r podlogsapi.Record) string {
	text := "ended with an unknown exit code"
	if r.Exit.Code != podlogsapi.UnknownExitCode {
		text = fmt.Sprintf("ended with exit code %d (%s)", r.Exit.Code, cmp.Or(r.Exit.Reason, "no reason"))
	}
	if started := r.Exit.Started; started.Unix() > 0 && !started.After(r.Time) {
		text += " after " + r.Time.Sub(started).Round(time.Second).String()
	}
	return fmt.Sprintf("%s on node %s, in run %d", text, r.Node, r.Restart+1)
}

// escapeControls writes the characters that could control a terminal or reorder a line as Go's escapes. It keeps tabs.
func escapeControls(text string) string {
	isControl := func(r rune) bool {
		return r != '\t' && unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
	}
	if !strings.ContainsFunc(text, isControl) {
		return text
	}
	var escaped strings.Builder
	for _, r := range text {
		if isControl(r) {
			escaped.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		} else {
			escaped.WriteRune(r)
		}
	}
	return escaped.String()
}
