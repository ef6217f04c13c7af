// Command manual builds the manual that the controld and noded packages install.
//
//	manual SOURCE OUT
//
// It copies README.md, CHANGELOG.md, ARCHITECTURE.md, CONTRIBUTING.md, docs and examples from the
// source tree SOURCE to the new directory OUT, unchanged and under the same paths. Every other file
// that a page links to, such as LICENSE or a Go file, is copied too, so that the link works on a
// host. A link to a missing file, or to a directory outside docs and examples, is an error.
//
// OUT/html holds the same manual as static HTML. That directory is self-contained, and a browser
// opens it from the file system without a network. The output depends only on the content of the
// source files.
package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manual SOURCE OUT")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

func run(source, out string) error {
	files, err := build(os.DirFS(source))
	if err != nil {
		return err
	}
	// An existing directory could hold pages that the manual no longer has.
	if err := os.Mkdir(out, 0o755); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := filepath.Join(out, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(file, files[name], 0o644); err != nil {
			return err
		}
	}
	return nil
}

// build returns the content of every file to install, by its path in the output directory.
func build(source fs.FS) (map[string][]byte, error) {
	m, err := loadManual(source)
	if err != nil {
		return nil, err
	}
	site, err := renderSite(m)
	if err != nil {
		return nil, err
	}
	files := maps.Clone(m.files)
	for name, content := range site {
		files[path.Join("html", name)] = content
	}
	return files, nil
}
