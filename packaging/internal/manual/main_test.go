package main

import (
	"bytes"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// sourceTree returns a small source tree in which docs/page.md has the given content.
func sourceTree(page string) fstest.MapFS {
	tree := fstest.MapFS{}
	for name, content := range map[string]string{
		"README.md": "# Tripod", "CHANGELOG.md": "", "ARCHITECTURE.md": "", "CONTRIBUTING.md": "",
		"docs/README.md":            "# Manual\n[intro](../README.md)\n## Install\n- [A <b> & `c`](page.md)\n## Reference\n- [Changes](../CHANGELOG.md)",
		"docs/page.md":              page,
		"docs/charts/speed.svg":     "<svg/>",
		"examples/README.md":        "# Examples",
		"examples/chart/rules.yaml": "expr: a < b",
		"store/txn.go":              "package store",
		"store/other.go":            "package store",
	} {
		tree[name] = &fstest.MapFile{Data: []byte(content)}
	}
	return tree
}

func mustBuild(t *testing.T, page string) map[string][]byte {
	t.Helper()
	files, err := build(sourceTree(page))
	if err != nil {
		t.Fatalf("got %v, want no error", err)
	}
	return files
}

func wantContent(t *testing.T, files map[string][]byte, name, want string) {
	t.Helper()
	if got := string(files[name]); !strings.Contains(got, want) {
		t.Errorf("%s: got\n%s\nwant it to contain\n%s", name, got, want)
	}
}

func TestBuild_RendersMarkdown(t *testing.T) {
	for name, c := range map[string]struct{ markdown, want string }{
		"anchor with punctuation": {"## Roll back to `0.1.0~991` (now) &amp; re\\_try", `id="roll-back-to-010991-now--re_try"`},
		"repeated heading":        {"## Limits\n## Limits", `id="limits-1"`},
		"link to a page":          {"[x](../CHANGELOG.md#added)", `<a href="../CHANGELOG.html#added">x`},
		"link to the index":       {"[x](README.md)", `<a href="../index.html">x`},
		"link to a README's dir":  {"[x](../examples/)", `<a href="../examples/README.html">x`},
		"link to a directory":     {"[x](../examples/chart)", `<a href="../examples/chart/index.html">x`},
		"link to a text file":     {"[x](../examples/chart/rules.yaml)", `<a href="../examples/chart/rules.yaml.html">x`},
		"external link":           {"[x](https://example.org/a.md)", `<a href="https://example.org/a.md">x`},
		"script link":             {"[x](javascript:run)", `<a href="">x`},
		"image":                   {"![x](charts/speed.svg)", `<img src="charts/speed.svg"`},
		"table":                   {"| a |\n|---|\n| b |", "<td>b</td>"},
		"placeholder":             {"Use <name> here.", "Use &lt;name&gt; here."},
		"HTML block":              {"<script>\nrun()\n</script>", "&lt;script&gt;\nrun()\n&lt;/script&gt;"},
		"comment":                 {"a\n\n<!-- hidden -->\n\nb", "<p>a</p>\n<p>b</p>"},
		"title":                   {"# `<i>` & more", "<title>&lt;i&gt; &amp; more - "},
	} {
		t.Run(name, func(t *testing.T) { wantContent(t, mustBuild(t, c.markdown), "html/docs/page.html", c.want) })
	}
}

func TestBuild_SidebarFollowsIndex(t *testing.T) {
	files := mustBuild(t, "")
	wantContent(t, files, "html/docs/page.html", "<details open><summary>Install</summary>\n<ul>\n"+
		`<li><a href="page.html" aria-current="page">A &lt;b&gt; &amp; c</a>`)
	wantContent(t, files, "html/docs/page.html", "<details><summary>Reference</summary>\n<ul>\n"+`<li><a href="../CHANGELOG.html">`)
}

func TestBuild_SearchIndexHasEachSection(t *testing.T) {
	files := mustBuild(t, "# Backup\nIntro.\n## Restore\nRun *this*\non <host>:\n```sh\ncontrold restore\n```\n")
	wantContent(t, files, "html/search-index.js",
		`{"page":"Backup","heading":"Restore","url":"docs/page.html#restore","text":"Run this on \u003chost\u003e: controld restore"}`)
	wantContent(t, files, "html/search-index.js", `"url":"examples/chart/rules.yaml.html"`)
}

func TestBuild_IncludesOnlyLinkedSourceFiles(t *testing.T) {
	files := mustBuild(t, "[x](../store/txn.go)")
	wantContent(t, files, "store/txn.go", "package store")
	wantContent(t, files, "html/store/txn.go.html", "<code>package store")
	wantContent(t, files, "html/examples/chart/rules.yaml.html", "expr: a &lt; b")
	if got, ok := files["store/other.go"]; ok {
		t.Errorf("store/other.go: got %q, want no file, because no page links to it", got)
	}
}

func TestBuild_RefusesLinksThatFailOnAHost(t *testing.T) {
	for markdown, want := range map[string]string{
		"[x](missing.md)":                 "docs/page.md has a dead link to missing.md",
		"[x](../../outside)":              "dead link",
		"[x](/README.md)":                 "dead link",
		"[x](../store)":                   "link to a file in it",
		"![x](https://example.org/a.png)": "needs a network",
	} {
		if _, err := build(sourceTree(markdown)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", markdown, err, want)
		}
	}
}

func TestBuild_IsReproducible(t *testing.T) {
	var results [2]map[string][]byte
	for i := range results {
		var err error
		if results[i], err = build(os.DirFS("../../..")); err != nil {
			t.Fatal(err)
		}
	}
	if !maps.EqualFunc(results[0], results[1], bytes.Equal) {
		t.Error("got different files from two builds of the manual, want the same")
	}
}
