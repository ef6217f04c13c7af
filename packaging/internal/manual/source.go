package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"strings"
)

// indexPage lists the pages of the manual. It is the start page and the source of the sidebar.
const indexPage = "docs/README.md"

// alwaysInstalledPaths are the files and directories that are installed whether or not a page links to them.
var alwaysInstalledPaths = []string{"README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "docs", "examples"}

// manual is the part of the source tree that is installed. All keys are paths in the source tree.
type manual struct {
	files              map[string][]byte
	pages              map[string]*page    // the Markdown files among files
	entriesByDirectory map[string][]string // the entries of each directory that is installed as a whole
}

// loadManual reads the roots and every file that their pages link to, directly or through other pages.
func loadManual(source fs.FS) (*manual, error) {
	m := &manual{files: map[string][]byte{}, pages: map[string]*page{}, entriesByDirectory: map[string][]string{}}
	var unvisited []*page
	add := func(name string) error {
		content, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		m.files[name] = content
		if path.Ext(name) == ".md" {
			m.pages[name] = parsePage(name, content)
			unvisited = append(unvisited, m.pages[name])
		}
		return nil
	}
	for _, root := range alwaysInstalledPaths {
		err := fs.WalkDir(source, root, func(name string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if name != root {
				m.entriesByDirectory[path.Dir(name)] = append(m.entriesByDirectory[path.Dir(name)], name)
			}
			if entry.IsDir() {
				m.entriesByDirectory[name] = nil
				return nil
			}
			return add(name)
		})
		if err != nil {
			return nil, err
		}
	}
	if m.pages[indexPage] == nil {
		return nil, fmt.Errorf("the index %s is missing", indexPage)
	}

	var problems []error
	for ; len(unvisited) > 0; unvisited = unvisited[1:] {
		p := unvisited[0]
		for _, l := range p.links {
			if l.external && l.isImage {
				problems = append(problems, fmt.Errorf("%s shows the image %s, which needs a network; add the image to docs", p.name, *l.destination))
			}
			if l.external || m.has(l.target) {
				continue
			}
			if info, err := fs.Stat(source, l.target); err == nil && info.IsDir() {
				problems = append(problems, fmt.Errorf("%s links to the directory %s, which is not installed; link to a file in it", p.name, l.target))
			} else if err := add(l.target); err != nil {
				problems = append(problems, fmt.Errorf("%s has a dead link to %s: %w", p.name, *l.destination, err))
			}
		}
	}
	return m, errors.Join(problems...)
}

func (m *manual) has(name string) bool {
	_, isFile := m.files[name]
	return isFile || m.isDirectory(name)
}

func (m *manual) isDirectory(name string) bool {
	_, ok := m.entriesByDirectory[name]
	return ok
}

// link is a link or an image on a page.
type link struct {
	destination *[]byte // the field of the syntax tree's node, which rendering rewrites
	isImage     bool
	external    bool   // the destination is outside the source tree, and the fields below are empty
	target      string // a path in the source tree
	fragment    string
}

// newLink resolves the destination of a link on the page from.
func newLink(from string, destination *[]byte, image bool) link {
	l := link{destination: destination, isImage: image}
	u, err := url.Parse(string(*destination))
	switch {
	case err != nil:
		l.target = string(*destination) // loadManual reports it as a dead link.
	case u.Scheme != "" || u.Host != "":
		l.external = true
	case u.Path == "":
		l.target, l.fragment = from, u.Fragment
	case strings.HasPrefix(u.Path, "/"):
		l.target = u.Path // An absolute path is not valid in an fs.FS, so loadManual reports it too.
	default:
		l.target, l.fragment = path.Join(path.Dir(from), u.Path), u.Fragment
	}
	return l
}
