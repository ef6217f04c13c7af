package main

import (
	"bytes"
	"fmt"
	"html"
	"regexp"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	tableast "github.com/yuin/goldmark/extension/ast"
	"github.com/yuin/goldmark/renderer"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"
)

// markdown leaves out GitHub's automatic links, because the bare URLs in the manual are examples.
var markdown = goldmark.New(
	goldmark.WithExtensions(extension.Table, extension.TaskList),
	goldmark.WithRendererOptions(renderer.WithNodeRenderers(util.Prioritized(nodeRenderer{}, 0))),
)

// page is a parsed Markdown file.
type page struct {
	name    string // the path in the source tree
	title   string // the first heading, or name if there is none
	source  []byte
	root    ast.Node
	links   []link
	anchors map[string]bool
}

// parsePage parses a Markdown file and gives each heading the anchor that GitHub gives it.
func parsePage(name string, source []byte) *page {
	p := &page{name: name, source: source, anchors: map[string]bool{}, root: markdown.Parser().Parse(text.NewReader(source))}
	walk(p.root, func(n ast.Node) {
		switch n := n.(type) {
		case *ast.Heading:
			heading := p.plainText(n)
			if p.title == "" {
				p.title = heading
			}
			n.SetAttributeString("id", newAnchor(heading, p.anchors))
		case *ast.Link:
			p.links = append(p.links, newLink(name, &n.Destination, false))
		case *ast.Image:
			p.links = append(p.links, newLink(name, &n.Destination, true))
		}
	})
	if p.title == "" {
		p.title = name
	}
	return p
}

// walk visits n and its descendants in document order.
func walk(n ast.Node, visit func(ast.Node)) {
	visit(n)
	for child := n.FirstChild(); child != nil; child = child.NextSibling() {
		walk(child, visit)
	}
}

var invalidAnchorChars = regexp.MustCompile(`[^\p{L}\p{M}\p{N} _-]`)

// newAnchor returns the anchor of a heading and adds it to used. A repeated anchor gets a number.
func newAnchor(heading string, used map[string]bool) string {
	base := strings.ReplaceAll(invalidAnchorChars.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
	anchor := base
	for i := 1; used[anchor]; i++ {
		anchor = fmt.Sprintf("%s-%d", base, i)
	}
	used[anchor] = true
	return anchor
}

func anchorOf(heading *ast.Heading) string {
	id, _ := heading.AttributeString("id")
	anchor, _ := id.(string)
	return anchor
}

// plainText returns what a reader sees of n, as one line without markup.
func (p *page) plainText(n ast.Node) string {
	var b bytes.Buffer
	walk(n, func(n ast.Node) {
		if n.Type() == ast.TypeBlock {
			b.WriteByte(' ')
		}
		switch n := n.(type) {
		case *ast.Text:
			if value := n.Value(p.source); n.IsRaw() {
				b.Write(value)
			} else {
				b.WriteString(html.UnescapeString(string(util.UnescapePunctuations(value))))
			}
			if n.SoftLineBreak() || n.HardLineBreak() {
				b.WriteByte(' ')
			}
		case *ast.RawHTML:
			b.Write(htmlComment.ReplaceAll(n.Segments.Value(p.source), nil))
		case *ast.AutoLink:
			b.Write(n.Label(p.source))
		case *ast.FencedCodeBlock, *ast.CodeBlock:
			b.Write(n.Lines().Value(p.source))
		}
	})
	return strings.Join(strings.Fields(b.String()), " ")
}

// nodeRenderer replaces goldmark's HTML for headings, tables and raw HTML.
type nodeRenderer struct{}

// RegisterFuncs implements renderer.NodeRenderer.
func (nodeRenderer) RegisterFuncs(r renderer.NodeRendererFuncRegisterer) {
	register := func(kind ast.NodeKind, render func(source []byte, n ast.Node, entering bool) string) {
		r.Register(kind, func(w util.BufWriter, source []byte, n ast.Node, entering bool) (ast.WalkStatus, error) {
			_, err := w.WriteString(render(source, n, entering))
			return ast.WalkContinue, err
		})
	}
	register(ast.KindHeading, renderHeading)
	register(tableast.KindTable, renderTable)
	register(ast.KindRawHTML, renderRawHTML)
	register(ast.KindHTMLBlock, renderRawHTML)
}

func renderHeading(_ []byte, n ast.Node, entering bool) string {
	heading := n.(*ast.Heading)
	if entering {
		return fmt.Sprintf(`<h%d id="%s">`, heading.Level, anchorOf(heading))
	}
	return fmt.Sprintf(`<a class="anchor" href="#%s" aria-label="Link to this section"></a></h%d>`+"\n", anchorOf(heading), heading.Level)
}

// renderTable wraps a table in an element that scrolls, so that a wide table does not widen the page.
func renderTable(_ []byte, _ ast.Node, entering bool) string {
	if entering {
		return `<div class="table"><table>` + "\n"
	}
	return "</table></div>\n"
}

var htmlComment = regexp.MustCompile(`(?s)<!--.*?-->`)

// renderRawHTML drops comments and shows all other HTML as text, so that a placeholder such as
// <name> stays visible and a page cannot add a script.
func renderRawHTML(source []byte, n ast.Node, entering bool) string {
	if !entering {
		return ""
	}
	escape := func(raw []byte) string { return html.EscapeString(htmlComment.ReplaceAllString(string(raw), "")) }
	if inline, ok := n.(*ast.RawHTML); ok {
		return escape(inline.Segments.Value(source))
	}
	block := n.(*ast.HTMLBlock)
	raw := block.Lines().Value(source)
	if block.HasClosure() {
		raw = append(raw, block.ClosureLine.Value(source)...)
	}
	if escaped := strings.TrimSpace(escape(raw)); escaped != "" {
		return "<p>" + escaped + "</p>\n"
	}
	return ""
}
