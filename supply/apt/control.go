// Package apt implements the Debian repository formats: control paragraphs, versions, package indexes and their
// signatures. See Debian Policy, chapter 5, and https://wiki.debian.org/DebianRepository/Format.
package apt

import (
	"bufio"
	"fmt"
	"io"
	"iter"
	"regexp"
	"slices"
	"strings"
)

// Paragraph is a Debian control paragraph: the fields of one package or Release file, as text without empty lines.
type Paragraph string

// Paragraphs iterates over the paragraphs of a control file, such as a Packages index.
func Paragraphs(r io.Reader) iter.Seq2[Paragraph, error] {
	return func(yield func(Paragraph, error) bool) {
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, 1<<20)
		var p strings.Builder
		for more := true; more; {
			if more = lines.Scan(); more && strings.TrimSpace(lines.Text()) != "" {
				p.WriteString(lines.Text() + "\n")
			} else if p.Len() > 0 {
				if !yield(Paragraph(p.String()), lines.Err()) {
					return
				}
				p.Reset()
			}
		}
		if lines.Err() != nil {
			yield("", lines.Err())
		}
	}
}

// lines yields each line together with the lower-case name of the field that it belongs to.
func (p Paragraph) lines() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		name := ""
		for line := range strings.Lines(string(p)) {
			if line[0] != ' ' && line[0] != '\t' {
				name, _, _ = strings.Cut(line, ":")
			}
			if !yield(strings.ToLower(name), line) {
				return
			}
		}
	}
}

// Get returns the value of a field, including continuation lines.
func (p Paragraph) Get(field string) string {
	var all strings.Builder
	field = strings.ToLower(field)
	for name, line := range p.lines() {
		if name == field {
			all.WriteString(line)
		}
	}
	_, value, _ := strings.Cut(all.String(), ":")
	return strings.TrimSpace(value)
}

// WithoutIndexFields returns the package's control fields without those that a repository index adds, such as the file
// name and checksums. They include the percentage of Ubuntu's phased updates, which would never rise in a copy of the
// index, so that some hosts would skip the update permanently.
func (p Paragraph) WithoutIndexFields() Paragraph {
	var out strings.Builder
	for name, line := range p.lines() {
		if !slices.Contains([]string{"filename", "size", "md5sum", "sha1", "sha256", "sha512", "description-md5", "phased-update-percentage"}, name) && strings.TrimSpace(line) != "" {
			out.WriteString(strings.TrimRight(line, "\r\n") + "\n")
		}
	}
	return Paragraph(out.String())
}

var (
	validName         = regexp.MustCompile(`^[a-z0-9][a-z0-9+.-]+$`)
	validVersion      = regexp.MustCompile(`^[0-9][A-Za-z0-9.+~:-]*$`)
	validArchitecture = regexp.MustCompile(`^[a-z0-9-]+$`)
)

// ID returns NAME_VERSION_ARCHITECTURE, which identifies a package file within a repository.
func (p Paragraph) ID() (string, error) {
	name, version, architecture := p.Get("Package"), p.Get("Version"), p.Get("Architecture")
	if !validName.MatchString(name) || !validVersion.MatchString(version) || !validArchitecture.MatchString(architecture) {
		return "", fmt.Errorf("invalid Debian package name %q, version %q or architecture %q", name, version, architecture)
	}
	return name + "_" + version + "_" + architecture, nil
}
