package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"path"
	"strings"
)

// movedPages is the table from the paths of released pages to the current ones. Its header describes the format.
//
//go:embed moved-pages.txt
var movedPages string

var forwardTemplate = template.Must(template.ParseFS(assets, "assets/forward.html"))

// forwardingPages returns a Markdown and an HTML page for each row of the table, by path in the output directory.
// They do not become part of m, so the sidebar and the search omit them, and no page can link to them.
func forwardingPages(m *manual, table string) (map[string][]byte, error) {
	files := map[string][]byte{}
	var problems []error
	for line := range strings.Lines(table) {
		row := strings.Fields(line)
		if len(row) == 0 || strings.HasPrefix(row[0], "#") {
			continue
		}
		if err := addForwardingPages(files, m, path.Join("docs", row[0]), row[1:]); err != nil {
			problems = append(problems, fmt.Errorf("moved-pages.txt: cannot forward %s: %w", row[0], err))
		}
	}
	return files, errors.Join(problems...)
}

func addForwardingPages(files map[string][]byte, m *manual, old string, targets []string) error {
	if m.has(old) || files[old] != nil {
		return errors.New("a page or another row already has this path")
	}
	if len(targets) == 0 {
		return errors.New("the row has no target")
	}
	text := []byte("# This page has moved\n\n")
	var html bytes.Buffer
	for i, target := range targets {
		name, fragment, _ := strings.Cut(path.Join("docs", target), "#")
		p := m.pages[name]
		if p == nil || fragment != "" && !p.anchors[fragment] {
			return fmt.Errorf("the target %s does not exist", target)
		}
		text = fmt.Appendf(text, "- [%s](%s)\n", p.title, relativeURL(old, name, fragment))
		if i == 0 {
			to := navLink{Title: p.title, URL: relativeURL(pageHTMLPath(old), pageHTMLPath(name), fragment)}
			if err := forwardTemplate.Execute(&html, to); err != nil {
				return err
			}
		}
	}
	files[old], files[path.Join("html", pageHTMLPath(old))] = text, html.Bytes()
	return nil
}
