package main

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/yuin/goldmark/ast"
)

//go:embed assets
var assets embed.FS

var pageTemplate = template.Must(template.ParseFS(assets, "assets/page.html"))

// site is the HTML manual while it is being rendered.
type site struct {
	manual  *manual
	sidebar []sidebarSection
	files   map[string][]byte // by path in the html directory
}

// sidebarSection is a second-level heading of the index, with the pages that it lists.
type sidebarSection struct {
	Title string
	Links []navLink
	Open  bool
}

type navLink struct {
	Title, URL string
	Current    bool
}

// pageData is the input of assets/page.html. At most one of Article, Text, Entries and Search is set.
type pageData struct {
	Title   string
	Root    string // the relative URL of the html directory
	Sidebar []sidebarSection
	Article template.HTML // a rendered Markdown page
	Text    string        // the content of a text file
	Entries []navLink     // the entries of a directory
	Search  bool
}

// searchEntry is the text under one heading. assets/search.js reads these.
type searchEntry struct {
	Page    string `json:"page"`
	Heading string `json:"heading"`
	URL     string `json:"url"`
	Text    string `json:"text"`
}

// renderSite returns the files of the html directory. It rewrites the links of m's pages.
func renderSite(m *manual) (map[string][]byte, error) {
	s := &site{manual: m, files: map[string][]byte{}}
	s.readSidebar()
	var index []searchEntry
	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		if err := s.addFile(name); err != nil {
			return nil, fmt.Errorf("render %s: %w", name, err)
		}
		index = append(index, s.searchEntries(name)...)
	}
	for _, name := range slices.Sorted(maps.Keys(m.entriesByDirectory)) {
		if err := s.addDirectory(name); err != nil {
			return nil, fmt.Errorf("render %s: %w", name, err)
		}
	}
	if err := s.addPage("search.html", pageData{Title: "Search", Search: true}); err != nil {
		return nil, err
	}
	// The index is a script, because a page that is opened from a file cannot fetch JSON.
	encoded, err := json.Marshal(index)
	if err != nil {
		return nil, err
	}
	s.files["search-index.js"] = fmt.Appendf(nil, "const searchIndex = %s;\n", bytes.ReplaceAll(encoded, []byte(`"},{"`), []byte("\"},\n{\"")))
	for _, name := range []string{"style.css", "search.js"} {
		if s.files[name], err = assets.ReadFile("assets/" + name); err != nil {
			return nil, err
		}
	}
	return s.files, nil
}

// isText reports whether a file is shown in an HTML page. A browser would offer to download a
// YAML or Go file instead of showing it.
func (s *site) isText(name string) bool {
	content := s.manual.files[name]
	return path.Ext(name) != ".svg" && utf8.Valid(content) && !bytes.ContainsRune(content, 0)
}

// htmlPath returns the path in the html directory for a file or directory of the manual.
func (s *site) htmlPath(name string) string {
	readme := path.Join(name, "README.md")
	switch {
	case s.manual.pages[name] != nil:
		return pageHTMLPath(name)
	case s.manual.pages[readme] != nil:
		return s.htmlPath(readme)
	case s.manual.isDirectory(name):
		return name + "/index.html"
	case s.isText(name):
		return name + ".html"
	}
	return name
}

// pageHTMLPath returns the path in the html directory for a Markdown page.
func pageHTMLPath(name string) string {
	if name == indexPage {
		return "index.html"
	}
	return strings.TrimSuffix(name, ".md") + ".html"
}

// relativeURL returns the URL of the file to on the page from. Both paths are relative to the same directory.
func relativeURL(from, to, fragment string) string {
	up := ""
	dir := path.Dir(from)
	for ; dir != "." && !strings.HasPrefix(to, dir+"/"); dir = path.Dir(dir) {
		up += "../"
	}
	return (&url.URL{Path: up + strings.TrimPrefix(to, dir+"/"), Fragment: fragment}).String()
}

// readSidebar takes the sidebar from the index. The URLs are paths in the html directory.
func (s *site) readSidebar() {
	index := s.manual.pages[indexPage]
	walk(index.root, func(n ast.Node) {
		switch n := n.(type) {
		case *ast.Heading:
			if n.Level == 2 {
				s.sidebar = append(s.sidebar, sidebarSection{Title: index.plainText(n)})
			}
		case *ast.Link:
			if l := newLink(indexPage, &n.Destination, false); !l.external && len(s.sidebar) > 0 {
				section := &s.sidebar[len(s.sidebar)-1]
				section.Links = append(section.Links, navLink{Title: index.plainText(n), URL: s.htmlPath(l.target)})
			}
		}
	})
}

func (s *site) addFile(name string) error {
	out := s.htmlPath(name)
	p := s.manual.pages[name]
	if p == nil && s.isText(name) {
		return s.addPage(out, pageData{Title: name, Text: string(s.manual.files[name])})
	}
	if p == nil {
		s.files[out] = s.manual.files[name]
		return nil
	}
	for _, l := range p.links {
		if !l.external {
			*l.destination = []byte(relativeURL(out, s.htmlPath(l.target), l.fragment))
		}
	}
	var article strings.Builder
	if err := markdown.Renderer().Render(&article, p.source, p.root); err != nil {
		return err
	}
	return s.addPage(out, pageData{Title: p.title, Article: template.HTML(article.String())})
}

// addDirectory adds a listing, unless the directory has a README.md, which links lead to instead.
func (s *site) addDirectory(name string) error {
	if s.manual.pages[path.Join(name, "README.md")] != nil {
		return nil
	}
	out := s.htmlPath(name)
	data := pageData{Title: name}
	for _, entry := range s.manual.entriesByDirectory[name] {
		data.Entries = append(data.Entries, navLink{Title: path.Base(entry), URL: relativeURL(out, s.htmlPath(entry), "")})
	}
	return s.addPage(out, data)
}

// addPage adds the navigation to data and renders it as the file out.
func (s *site) addPage(out string, data pageData) error {
	if _, exists := s.files[out]; exists {
		return fmt.Errorf("another file also becomes html/%s; rename one of them", out)
	}
	data.Root = strings.Repeat("../", strings.Count(out, "/"))
	for _, section := range s.sidebar {
		section.Links = slices.Clone(section.Links)
		for i, l := range section.Links {
			current := l.URL == out
			section.Links[i] = navLink{Title: l.Title, URL: relativeURL(out, l.URL, ""), Current: current}
			section.Open = section.Open || current
		}
		data.Sidebar = append(data.Sidebar, section)
	}
	var b bytes.Buffer
	if err := pageTemplate.Execute(&b, data); err != nil {
		return err
	}
	s.files[out] = b.Bytes()
	return nil
}

// searchEntries splits a page at its headings. The YAML files of the examples are searched too,
// so that the name of an alert leads to its rule.
func (s *site) searchEntries(name string) []searchEntry {
	out := s.htmlPath(name)
	p := s.manual.pages[name]
	if p == nil && path.Ext(name) == ".yaml" {
		text := strings.Join(strings.Fields(string(s.manual.files[name])), " ")
		return []searchEntry{{Page: name, URL: relativeURL("search.html", out, ""), Text: text}}
	}
	if p == nil || name == indexPage {
		return nil
	}
	entries := []searchEntry{{Page: p.title, URL: relativeURL("search.html", out, "")}}
	for n := p.root.FirstChild(); n != nil; n = n.NextSibling() {
		if heading, ok := n.(*ast.Heading); !ok {
			last := &entries[len(entries)-1]
			last.Text = strings.TrimSpace(last.Text + " " + p.plainText(n))
		} else if heading.Level > 1 {
			entries = append(entries, searchEntry{Page: p.title, Heading: p.plainText(n), URL: relativeURL("search.html", out, anchorOf(heading))})
		}
	}
	return entries
}
