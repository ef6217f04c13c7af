package docgen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// failureRecorder records the failures that Compare reports.
type failureRecorder struct {
	testing.TB
	failures string
}

func (r *failureRecorder) Errorf(format string, args ...any) {
	r.failures += fmt.Sprintf(format, args...)
}

func TestCompare_OutdatedFileFailsUntilItIsUpdated(t *testing.T) {
	file := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(file, []byte("same\nold\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	compare := func(withUpdate bool) string {
		defer func(before bool) { *update = before }(*update)
		*update = withUpdate
		r := &failureRecorder{TB: t}
		Compare(r, file, "same\nnew\n")
		return r.failures
	}
	want := "run `make docs` and commit the result\nline 2:\n got \"old\"\nwant \"new\""
	if got := compare(false); !strings.HasSuffix(got, want) {
		t.Errorf("got the failure %q, want one that ends in %q", got, want)
	}
	if got := compare(true) + compare(false); got != "" {
		t.Errorf("got the failure %q during or after an update, want none", got)
	}
}

func TestFillBlocks_KeepsTheWrittenText(t *testing.T) {
	page := func(a, b string) string {
		return "one\n" + beginMarker + "a -->\n" + a + endMarker + "\ntwo\n" + beginMarker + "b c -->\n" + b + endMarker + "\n"
	}
	got, err := FillBlocks(page("old\n", ""), func(name string) (string, error) { return "$1 " + name, nil })
	if want := page("\n$1 a\n\n", "\n$1 b c\n\n"); err != nil || got != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestFillBlocks_ReportsBrokenBlocks(t *testing.T) {
	for page, want := range map[string]string{
		beginMarker + "a -->\ntext\n" + beginMarker + "a -->\n" + endMarker: "does not end with",
		beginMarker + "b -->\n" + endMarker:                                 `block "b": unknown name`,
	} {
		_, err := FillBlocks(page, func(name string) (string, error) {
			if name != "a" {
				return "", errors.New("unknown name")
			}
			return "", nil
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want one with %q", page, err, want)
		}
	}
}

func TestRow_ShowsEscapedTextLiterally(t *testing.T) {
	got := Row(Escape("<any> of *.tar"), Escape("`a_b` or a|b"))
	if want := "| \\<any> of \\*.tar | `a_b` or a\\|b |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
