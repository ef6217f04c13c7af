package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// Document is a file of keys and values that knows the line of each key. A key inside a section is written with dots and
// list indexes, as in storage.disks[0].device.
type Document struct {
	// Values has the top-level keys.
	Values map[string]json.RawMessage

	name string
	// lines has the line of every key and list item, and topLevel has the top-level keys in the file's order.
	lines    map[string]int
	topLevel []string
}

// Mistake is an error at a place in a file.
type Mistake struct {
	File string
	// Line is 0, and Section is empty, if they are not known. Section is the top-level key.
	Line    int
	Section string
	Message string
}

func (m Mistake) Error() string {
	if m.Line == 0 {
		return m.File + ": " + m.Message
	}
	return fmt.Sprintf("%s:%d: %s", m.File, m.Line, m.Message)
}

// Mistakes is an error with one line for each mistake, in the order of the file.
type Mistakes []Mistake

// maxReported keeps the first mistakes of a file on the screen.
const maxReported = 20

func (m Mistakes) Error() string {
	var lines []string
	for _, mistake := range slices.SortedStableFunc(slices.Values(m), func(a, b Mistake) int { return a.Line - b.Line }) {
		if len(lines) == maxReported {
			lines = append(lines, fmt.Sprintf("and %d more", len(m)-maxReported))
			break
		}
		lines = append(lines, mistake.Error())
	}
	return strings.Join(lines, "\n")
}

// ParseDocument reads a file as editors save it. Its error has the type Mistakes, and calls the file name.
func ParseDocument(name string, file []byte) (*Document, error) {
	d := &Document{name: name, lines: map[string]int{}}
	text := textfile.Normalize(file)
	if err := checkEncoding(text); err != nil {
		return nil, d.syntaxMistake(err)
	}
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return nil, d.syntaxMistake(WithWhitespaceHint(err, text))
	}
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return nil, d.syntaxMistake(WithWhitespaceHint(err, text))
	}
	if repeated := d.index(&root, "", ""); len(repeated) > 0 {
		return nil, repeated
	}
	if err := CheckDocument(text); err != nil {
		return nil, d.syntaxMistake(err)
	}
	if len(root.Content) == 0 || root.Content[0].ShortTag() == "!!null" {
		return nil, d.syntaxMistake(errors.New("the file has no keys"))
	}
	if top := root.Content[0]; top.Kind != yaml.MappingNode { // It is not quoted, because a wrong file may be a secret.
		return nil, Mistakes{{File: name, Line: top.Line, Message: "the file should have lines of KEY: VALUE, with a space after the colon"}}
	}
	document, err := ToJSON(text)
	if err != nil {
		return nil, d.syntaxMistake(err)
	}
	if err := json.Unmarshal(document, &d.Values); err != nil {
		return nil, d.syntaxMistake(err)
	}
	return d, nil
}

// checkEncoding names the line, which the parser does not.
func checkEncoding(text []byte) error {
	number := 0
	for line := range bytes.Lines(text) {
		number++
		switch {
		case !utf8.Valid(line) || bytes.ContainsRune(line, 0):
			return fmt.Errorf("line %d: the text is not UTF-8: save the file as UTF-8", number)
		case bytes.ContainsFunc(line, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }):
			return fmt.Errorf("line %d: the line has a control character: remove it", number)
		}
	}
	return nil
}

var (
	leadingLineNumber = regexp.MustCompile(`^(yaml: )?(line \d+: )?`)
	lineNumber        = regexp.MustCompile(`\bline (\d+)`)
)

func (d *Document) syntaxMistake(err error) Mistakes {
	m := Mistake{File: d.name, Message: leadingLineNumber.ReplaceAllString(err.Error(), "")}
	if match := lineNumber.FindStringSubmatch(err.Error()); match != nil {
		m.Line, _ = strconv.Atoi(match[1]) // The pattern admits only digits.
	} else if strings.HasPrefix(err.Error(), "yaml: ") && !strings.Contains(m.Message, "anchor") {
		m.Line = 1 // The parser omits the number of the first line.
	}
	return Mistakes{m}
}

// index records the lines below a node, and returns the repeated keys.
func (d *Document) index(node *yaml.Node, key, section string) (repeated Mistakes) {
	firstLines := map[string]int{}
	for i, child := range node.Content {
		childKey, childSection := key, section
		switch {
		case node.Kind == yaml.SequenceNode:
			childKey = fmt.Sprintf("%s[%d]", key, i)
			d.lines[childKey] = child.Line
		case node.Kind == yaml.MappingNode && i%2 == 0:
			continue
		case node.Kind == yaml.MappingNode && node.Content[i-1].Value != "<<":
			name := node.Content[i-1]
			childKey = joinKey(key, name.Value)
			if key == "" {
				childSection, d.topLevel = name.Value, append(d.topLevel, name.Value)
			}
			if first, isRepeated := firstLines[name.Value]; isRepeated {
				message := fmt.Sprintf("%s: the key is repeated from line %d: merge the two", childKey, first)
				repeated = append(repeated, Mistake{File: d.name, Line: name.Line, Section: childSection, Message: message})
			}
			firstLines[name.Value], d.lines[childKey] = name.Line, name.Line
		}
		if len(childKey) <= maxKeyLength {
			repeated = append(repeated, d.index(child, childKey, childSection)...)
		}
	}
	return repeated
}

// maxKeyLength bounds the memory of the index, in which each key repeats those above it.
const maxKeyLength = 512

// Locate returns the place of each error that err joins. That is the line of the key with which its message begins, or
// of the nearest section above that key, or else of the first top-level key that the message mentions.
func (d *Document) Locate(err error) (mistakes Mistakes) {
	if err == nil {
		return nil
	}
	for line := range strings.Lines(err.Error()) { // The daemon's joined errors arrive as text.
		m := Mistake{File: d.name, Message: strings.TrimSuffix(line, "\n")}
		key := d.leadingKey(m.Message)
		if key == "" {
			key = d.mentionedKey(m.Message)
		}
		if key == "" && len(mistakes) > 0 { // The previous message continues.
			mistakes[len(mistakes)-1].Message += "\n" + m.Message
			continue
		}
		m.Line, m.Section = d.lines[key], d.sectionOf(key)
		mistakes = append(mistakes, m)
	}
	return mistakes
}

func (d *Document) leadingKey(message string) string {
	for end := min(len(message)-1, maxKeyLength); end > 0; end-- {
		if strings.ContainsRune(":.[, ", rune(message[end])) && d.lines[message[:end]] > 0 {
			return message[:end]
		}
	}
	return ""
}

// mentionedKey ignores a key that is an ordinary word, such as nodes, unless a colon follows it.
func (d *Document) mentionedKey(message string) string {
	for word := range strings.FieldsFuncSeq(message, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		if slices.Contains(d.topLevel, word) && (word != strings.ToLower(word) || strings.Contains(message, ": "+word+":")) {
			return word
		}
	}
	return ""
}

func (d *Document) sectionOf(key string) string {
	if _, isTopLevel := d.Values[key]; isTopLevel {
		return key
	}
	if end := strings.IndexAny(key, ".["); end >= 0 {
		return key[:end]
	}
	return key
}
