package apt

import (
	"slices"
	"strings"
	"testing"
)

func collectParagraphs(text string) (all []Paragraph, err error) {
	for p, err := range Paragraphs(strings.NewReader(text)) {
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// FuzzIndex checks that parsing loses no text, that a package cannot change its own index fields or add another
// package, that a Release file survives a round trip, and that the order of versions is antisymmetric.
func FuzzIndex(f *testing.F) {
	file := File{Path: "pool/a.deb", Size: 7, SHA256: "ab"}
	f.Add(Entry("Package: aa\nVersion: 1:2.0~rc1-3\nArchitecture: all\nDescription: a\n .\n b\n", file) + "Package: bb\nVersion: 1:2.0+b1")
	f.Add("Package: aa\r\nFILENAME: other\r\n more\r\nsha256: cd\r\n \r\nSize: 1\r\n")
	f.Add(string(Release("origin", Epoch, file, File{Path: "a b", SHA256: "cd"})))
	f.Fuzz(func(t *testing.T, text string) {
		paragraphs, err := collectParagraphs(text)
		if err != nil {
			return
		}
		var words []string
		previous := "1"
		for _, p := range paragraphs {
			words = append(words, strings.Fields(string(p))...)
			if id, err := p.ID(); err == nil && (strings.Count(id, "_") != 2 || strings.ContainsAny(id, "/ \n")) {
				t.Errorf("got the ID %q, want a file name of three parts", id)
			}
			files := Files(p)
			if got := Files(Paragraph(Release("origin", Epoch, files...))); !slices.Equal(got, files) {
				t.Errorf("got the files %+v after a round trip, want %+v", got, files)
			}
			version := p.Get("Version")
			if Compare(version, version) != 0 || Compare(version, previous) != -Compare(previous, version) {
				t.Errorf("the order of %q and %q is inconsistent", version, previous)
			}
			previous = version
		}
		if want := strings.Fields(text); !slices.Equal(words, want) {
			t.Errorf("got the words %q, want %q", words, want)
		}
		entries, err := collectParagraphs(Entry(Paragraph(text), file))
		if err != nil || len(entries) != 1 {
			t.Fatalf("got the entries %q and error %v, want one entry", entries, err)
		}
		if e := entries[0]; e.Get("Filename") != file.Path || e.Get("Size") != "7" || e.Get("SHA256") != file.SHA256 {
			t.Errorf("got the entry %q, want one for %+v", e, file)
		}
	})
}
