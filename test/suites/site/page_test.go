package site

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// A commandBlock is a fenced sh block of a manual page, with the output that the page shows for it.
type commandBlock struct {
	script     string
	wantOutput string
	ran        bool
}

// A manualPage holds the command blocks of one page, in the page's order.
type manualPage []*commandBlock

// pageElement matches a heading, the start of a numbered step, or a fenced block with its language and contents.
var pageElement = regexp.MustCompile("(?ms)^#+ |^\\d+\\. |^ *```(\\w*)\n(.*?)^ *```$")

// parsePage returns a page's command blocks. A text block is the output of the preceding command in the same step.
func parsePage(markdown string) (page manualPage) {
	var current *commandBlock
	for _, m := range pageElement.FindAllStringSubmatch(markdown, -1) {
		switch language, body := m[1], strings.TrimSpace(m[2]); {
		case language == "sh":
			current = &commandBlock{script: body}
			page = append(page, current)
		case language == "text" && current != nil:
			current.wantOutput += body + "\n"
		default:
			current = nil
		}
	}
	return page
}

func readSourceFile(t *testing.T, path string) string {
	t.Helper()
	contents, err := os.ReadFile(filepath.Join(fleet.Top(), path))
	if err != nil {
		t.Fatal(err)
	}
	return string(contents)
}

func readPage(t *testing.T, name string) manualPage {
	t.Helper()
	return parsePage(readSourceFile(t, "docs/"+name))
}

// nextCommandBlock returns the first block that contains keyword and has not run yet, and marks it as run.
func (p manualPage) nextCommandBlock(t *testing.T, keyword string) commandBlock {
	t.Helper()
	i := slices.IndexFunc(p, func(b *commandBlock) bool { return !b.ran && strings.Contains(b.script, keyword) })
	if i < 0 {
		t.Fatalf("the page has no further command with %q: update this test to follow the page", keyword)
	}
	p[i].ran = true
	return *p[i]
}

func (p manualPage) requireAllRan(t *testing.T) {
	t.Helper()
	for _, b := range p {
		if !b.ran {
			t.Errorf("the page has a command that this test does not run:\n%s", b.script)
		}
	}
}

// withReplacements replaces placeholders in the script. The arguments are pairs of placeholder and value.
func (b commandBlock) withReplacements(pairs ...string) commandBlock {
	b.script = strings.NewReplacer(pairs...).Replace(b.script)
	return b
}

// exampleValue matches the words of sample output that differ between runs: names with numbers, sizes and secrets.
var exampleValue = regexp.MustCompile(`\d|\.\.\.|SECRET`)

// missingLines returns the lines of the page's sample output that the real output does not have.
func (b commandBlock) missingLines(output string) (missing []string) {
	for line := range strings.Lines(b.wantOutput) {
		words := strings.Fields(line)
		for i, word := range words {
			switch {
			case word == "...": // The page omits one or more words.
				words[i] = `.+`
			case exampleValue.MatchString(word):
				words[i] = `\S+`
			default:
				words[i] = regexp.QuoteMeta(word)
			}
		}
		if !regexp.MustCompile(strings.Join(words, `\s+`)).MatchString(output) {
			missing = append(missing, strings.TrimSpace(line))
		}
	}
	return missing
}

func TestParsePage_ComparesOutputOfTheSameStep(t *testing.T) {
	page := parsePage(strings.ReplaceAll(`1. Join.
   ~sh
   noded join
   ~
   ~text
   ...
   node host4 is Ready
   ~
2. Run the printed command.
   ~text
   output of another step
   ~
`, "~", "```"))
	if len(page) != 1 || page[0].script != "noded join" {
		t.Fatalf("got blocks %v, want only noded join", page)
	}
	for output, want := range map[string][]string{
		"waiting\nnode st1  is Ready": nil,
		"node st1 is not Ready":       {"node host4 is Ready"},
	} {
		if got := page[0].missingLines(output); !slices.Equal(got, want) {
			t.Errorf("output %q: got missing lines %q, want %q", output, got, want)
		}
	}
}
