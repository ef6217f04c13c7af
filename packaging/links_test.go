package packaging

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/extension"
	"golang.org/x/net/html"
)

// document holds the links and anchors of a Markdown page, an HTML page or the search index.
type document struct {
	links   []string
	anchors map[string]bool
}

var (
	invalidAnchorChars = regexp.MustCompile(`[^\p{L}\p{M}\p{N} _-]`)
	headingTag         = regexp.MustCompile(`^h[1-6]$`)
	searchURL          = regexp.MustCompile(`"url":"([^"]*)"`)
)

// readDocument shares no code with the generator, so that it can find the generator's mistakes.
func readDocument(t *testing.T, fsys fs.FS, name string) document {
	t.Helper()
	doc := document{anchors: map[string]bool{}}
	content := mustRead(t, fsys, name)
	isMarkdown := path.Ext(name) == ".md"
	switch {
	case path.Base(name) == "search-index.js":
		for _, match := range searchURL.FindAllSubmatch(content, -1) {
			doc.links = append(doc.links, string(match[1]))
		}
		return doc
	case isMarkdown:
		var rendered bytes.Buffer
		must(t, goldmark.New(goldmark.WithExtensions(extension.Table)).Convert(content, &rendered))
		content = rendered.Bytes()
	case path.Ext(name) != ".html":
		return doc
	}
	root, err := html.Parse(bytes.NewReader(content))
	must(t, err)
	for n := range root.Descendants() {
		for _, attribute := range n.Attr {
			switch attribute.Key {
			case "href", "src", "action":
				doc.links = append(doc.links, attribute.Val)
			case "id":
				doc.anchors[attribute.Val] = true
			}
		}
		if isMarkdown && n.Type == html.ElementNode && headingTag.MatchString(n.Data) {
			doc.addHeading(n)
		}
	}
	return doc
}

// addHeading adds the anchor that GitHub gives a heading.
func (d document) addHeading(heading *html.Node) {
	var text strings.Builder
	for n := range heading.Descendants() {
		if n.Type == html.TextNode {
			text.WriteString(n.Data)
		}
	}
	base := strings.ReplaceAll(invalidAnchorChars.ReplaceAllString(strings.ToLower(text.String()), ""), " ", "-")
	anchor := base
	for i := 1; d.anchors[anchor]; i++ {
		anchor = fmt.Sprintf("%s-%d", base, i)
	}
	d.anchors[anchor] = true
}

// deadLinks describes each relative link below dir whose file or anchor is missing. A link in
// dir/html must lead to a file in that directory, because users copy it to other machines.
func deadLinks(t *testing.T, fsys fs.FS, dir string) []string {
	t.Helper()
	files := filesIn(t, fsys, dir)
	documents := map[string]document{}
	for _, name := range files {
		documents[name] = readDocument(t, fsys, name)
	}
	var problems []string
	for _, name := range files {
		for _, link := range documents[name].links {
			report := func(got, want string) {
				problems = append(problems, fmt.Sprintf("%s links to %s: got %s, want %s", name, link, got, want))
			}
			u, err := url.Parse(link)
			if err != nil {
				report(err.Error(), "a URL")
				continue
			}
			if u.Scheme != "" {
				continue
			}
			target := name
			if u.Path != "" {
				target = path.Join(path.Dir(name), u.Path)
			}
			doc, isFile := documents[target]
			if htmlDir := dir + "/html/"; strings.HasPrefix(name, htmlDir) && (!isFile || !strings.HasPrefix(target, htmlDir)) {
				report("no such file", "a file in "+htmlDir)
			} else if _, err := fs.Stat(fsys, target); err != nil {
				report("no such file", target)
			} else if u.Fragment != "" && !doc.anchors[u.Fragment] {
				report("no such anchor", "a heading with that anchor in "+target)
			}
		}
	}
	return problems
}

func TestDeadLinks_OneLink(t *testing.T) {
	for name, c := range map[string]struct{ file, content, want string }{
		"working Markdown links":  {"a.md", "[x](b.md#one-two-1) [y](html) [z](https://example.org) `[code](c.md)`", ""},
		"missing Markdown file":   {"a.md", "[x](c.md)", "no such file"},
		"missing Markdown anchor": {"a.md", "[x](b.md#comment)", "no such anchor"},
		"missing image":           {"a.md", "![x](chart.svg)", "no such file"},
		"working HTML link":       {"html/a.html", `<a href="b.html#one">x</a>`, ""},
		"missing HTML anchor":     {"html/a.html", `<a href="b.html#two">x</a>`, "no such anchor"},
		"missing style sheet":     {"html/a.html", `<link href="style.css">`, "no such file"},
		"HTML link to outside":    {"html/a.html", `<a href="../b.md">x</a>`, "no such file"},
		"dead search result":      {"html/search-index.js", `[{"url":"b.html#two"}]`, "no such anchor"},
	} {
		t.Run(name, func(t *testing.T) {
			got := strings.Join(deadLinks(t, fstest.MapFS{
				"doc/b.md":        {Data: []byte("# One, `two`\n## One two\n```\n# comment\n```\n")},
				"doc/html/b.html": {Data: []byte(`<h1 id="one">One</h1>`)},
				"doc/" + c.file:   {Data: []byte(c.content)},
			}, "doc"), "\n")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got problems %q, want %q", got, c.want)
			}
		})
	}
}
