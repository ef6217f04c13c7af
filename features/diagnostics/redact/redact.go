package redact

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// Marker replaces each secret.
const Marker = "[REDACTED]"

// Redactor removes known values, and the matches of the patterns, from text. Once all values have been added, it is safe
// for concurrent use.
type Redactor struct {
	known *valueIndex
	// settings has the hashes of the names and values that AddSetting has already processed.
	settings map[uint64]struct{}
}

// New returns a Redactor without known values.
func New() *Redactor { return &Redactor{known: newValueIndex(), settings: map[uint64]struct{}{}} }

// Patterns redacts one message by pattern only.
func Patterns(message string) string {
	return replace(message, slices.Concat(privateKeySpans(message), patternSpans(message)))
}

// Text redacts one message, which may have several lines.
func (r *Redactor) Text(message string) string {
	return replace(message, slices.Concat(privateKeySpans(message), patternSpans(message), r.known.find(message, maxEncodings)))
}

// Log redacts a text in which each line is a message. An indented line continues the previous message.
func (r *Redactor) Log(text string) string {
	spans, offset := privateKeySpans(text), 0
	for _, entry := range LogEntries(text) {
		message := strings.TrimSuffix(entry, "\n")
		for _, s := range slices.Concat(patternSpans(message), r.known.find(message, maxEncodings)) {
			spans = append(spans, span{offset + s.start, offset + s.end})
		}
		offset += len(entry)
	}
	return replace(text, spans)
}

// LogEntries splits a log into its messages, as Log does. They keep their line breaks.
func LogEntries(text string) (entries []string) {
	start, end := 0, 0
	for line := range strings.Lines(text) {
		if end > 0 && line[0] != ' ' {
			entries, start = append(entries, text[start:end]), end
		}
		end += len(line)
	}
	if end > 0 {
		entries = append(entries, text[start:])
	}
	return entries
}

// KnownValues removes only the known values. It is for text that another Redactor will process later: a pattern could
// remove just a part of a value that the other Redactor knows, which would then not recognize the rest.
func (r *Redactor) KnownValues(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(replace(line, r.known.find(line, maxEncodings)))
	}
	return out.String()
}

// JSON applies Text to every string value in a JSON document. It keeps the keys, their order and the layout.
func (r *Redactor) JSON(document []byte) ([]byte, error) {
	if !json.Valid(document) {
		return nil, errors.New("the document is not valid JSON")
	}
	out := make([]byte, 0, len(document))
	for {
		start := bytes.IndexByte(document, '"')
		if start < 0 {
			return append(out, document...), nil
		}
		end := start + 1
		for ; document[end] != '"'; end++ {
			if document[end] == '\\' {
				end++
			}
		}
		literal, rest := document[start:end+1], document[end+1:]
		if isKey := bytes.HasPrefix(bytes.TrimSpace(rest), []byte(":")); !isKey {
			var value string
			if err := json.Unmarshal(literal, &value); err != nil {
				return nil, err
			}
			if redacted := r.Text(value); redacted != value {
				literal, _ = json.Marshal(redacted) // Encoding a string cannot fail.
			}
		}
		out, document = append(append(out, document[:start]...), literal...), rest
	}
}

// span is a range of bytes, without its end.
type span struct{ start, end int }

// replace puts one Marker in the place of each group of spans that overlap or touch.
func replace(text string, spans []span) string {
	if len(spans) == 0 {
		return text
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	var out strings.Builder
	copied := 0
	for i, s := range spans {
		if i == 0 || s.start > copied {
			out.WriteString(text[copied:s.start])
			out.WriteString(Marker)
		}
		copied = max(copied, s.end)
	}
	out.WriteString(text[copied:])
	return out.String()
}

// runs returns the longest runs of accepted bytes that have at least minLength bytes.
func runs(text string, minLength int, accept func(byte) bool) (spans []span) {
	start := 0
	for i := 0; i <= len(text); i++ {
		if i < len(text) && accept(text[i]) {
			continue
		}
		if i-start >= minLength {
			spans = append(spans, span{start, i})
		}
		start = i + 1
	}
	return spans
}

func count(text string, accept func(byte) bool) (n int) {
	for i := range len(text) {
		if accept(text[i]) {
			n++
		}
	}
	return n
}

func isDigit(c byte) bool        { return '0' <= c && c <= '9' }
func isLower(c byte) bool        { return 'a' <= c && c <= 'z' }
func isUpper(c byte) bool        { return 'A' <= c && c <= 'Z' }
func isLetter(c byte) bool       { return isLower(c) || isUpper(c) }
func isAlphanumeric(c byte) bool { return isLetter(c) || isDigit(c) }
func isHex(c byte) bool          { return isDigit(c) || 'a' <= c && c <= 'f' || 'A' <= c && c <= 'F' }
func isBase64(c byte) bool       { return isAlphanumeric(c) || c == '+' || c == '/' || c == '-' || c == '_' }
