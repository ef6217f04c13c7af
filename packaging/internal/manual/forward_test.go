package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestBuild_ForwardsMovedPages(t *testing.T) {
	const page = "# Backup\n## Restore"
	files, err := build(sourceTree(page), "# A comment\n\nold.md page.md#restore README.md\na/list.md README.md\n")
	if err != nil {
		t.Fatal(err)
	}
	wantContent(t, files, "docs/old.md", "- [Backup](page.md#restore)\n- [Manual](README.md)\n")
	wantContent(t, files, "html/docs/old.html", `href="page.html#restore">Backup`)
	wantContent(t, files, "html/docs/old.html", "target.hash = location.hash || target.hash")
	wantContent(t, files, "docs/a/list.md", "(../README.md)")
	wantContent(t, files, "html/docs/a/list.html", `href="../../index.html"`)

	// This covers the search index and every sidebar.
	for name, want := range mustBuild(t, page) {
		if !bytes.Equal(files[name], want) {
			t.Errorf("%s: got\n%s\nwant the same as without forwarding pages:\n%s", name, files[name], want)
		}
	}
}

func TestBuild_RefusesInvalidForwarding(t *testing.T) {
	for _, c := range []struct{ page, table, want string }{
		{"", "old.md", "no target"},
		{"", "old.md page.md missing.md", "missing.md does not exist"},
		{"", "old.md page.md#missing", "page.md#missing does not exist"},
		{"", "old.md page.md\nolder.md old.md", "old.md does not exist"},
		{"", "page.md README.md", "already has this path"},
		{"", "old.md page.md\nold.md README.md", "already has this path"},
		{"[x](old.md)", "old.md page.md", "dead link"},
	} {
		if _, err := build(sourceTree(c.page), c.table); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want an error with %q", c.table, err, c.want)
		}
	}
}

func TestBuild_InstallsEveryReleasedPage(t *testing.T) {
	files, err := build(os.DirFS("../../.."), movedPages)
	if err != nil {
		t.Fatal(err)
	}
	released, err := os.ReadFile("testdata/released-pages.txt")
	if err != nil || len(released) == 0 {
		t.Fatalf("got no released pages: %v", err)
	}
	for page := range strings.FieldsSeq(string(released)) {
		for _, name := range []string{page, "html/" + pageHTMLPath(page)} {
			if len(files[name]) == 0 {
				t.Errorf("got no %s, want the page or a row for it in moved-pages.txt", name)
			}
		}
	}
}
