package apt

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

// repeatingReader repeats a text without end.
type repeatingReader struct {
	text   string
	offset int
}

func (r *repeatingReader) Read(p []byte) (int, error) {
	n := copy(p, r.text[r.offset:])
	r.offset = (r.offset + n) % len(r.text)
	return n, nil
}

func TestParagraphs_RefusesEndlessInput(t *testing.T) {
	for want, text := range map[string]string{
		"a line is longer than 1 MiB":      strings.Repeat("x", 4096),
		"a paragraph is larger than 4 MiB": "Field: value\n",
		"more than 1000000 paragraphs":     "A: b\n\n",
		"the index is larger than 512 MiB": strings.Repeat(" ", 4000) + "\n",
	} {
		t.Run(want, func(t *testing.T) {
			testalloc.WantRefusal(t, want, 64, func() error {
				for _, err := range Paragraphs(&repeatingReader{text: text}) {
					if err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
}

func TestGet_DoesNotCopyTheFieldNameForEachLine(t *testing.T) {
	p := Paragraph("Description: a\n" + strings.Repeat(" b\n", 1000))
	if got := testing.AllocsPerRun(5, func() { p.Get("Package") }); got > 20 {
		t.Errorf("got %v allocations, want at most 20", got)
	}
}
