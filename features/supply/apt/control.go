// Package apt implements the Debian repository formats: control paragraphs, versions, package indexes and their
// signatures. See Debian Policy, chapter 5, and https://wiki.debian.org/DebianRepository/Format.
package apt

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"slices"
	"strings"
)

// Paragraph is a Debian control paragraph: the fields of one package or Release file, as text without empty lines.
//
// It stays text because the catalog stores it, and compares it byte for byte with signed indexes. The reader of
// pault.ag/go/debian does not keep the text, and its time is quadratic in the lines of a field.
type Paragraph string

// Limits on a control file. Debian's main index has about 50 MiB and 65,000 paragraphs.
const (
	maxLineBytes      = 1 << 20
	maxParagraphBytes = 4 << 20
	maxParagraphs     = 1_000_000
	maxIndexBytes     = 512 << 20
)

// Paragraphs iterates over the paragraphs of a control file, such as a Packages index. It holds one paragraph in memory
// at a time. The iteration ends with an error if the file cannot be read or exceeds a limit in docs/reference/input-limits.md.
func Paragraphs(r io.Reader) iter.Seq2[Paragraph, error] {
	return func(yield func(Paragraph, error) bool) {
		limited := &io.LimitedReader{R: r, N: maxIndexBytes + 1}
		lines := bufio.NewScanner(limited)
		lines.Buffer(nil, maxLineBytes)
		for count := 0; ; count++ {
			p, err := readParagraph(lines)
			switch {
			case limited.N == 0:
				yield("", fmt.Errorf("the index is larger than %d MiB: split the repository", maxIndexBytes>>20))
			case err != nil:
				yield("", err)
			case p != "" && count == maxParagraphs:
				yield("", fmt.Errorf("the index has more than %d paragraphs: split the repository", maxParagraphs))
			case p != "" && yield(p, nil):
				continue
			}
			return
		}
	}
}

// readParagraph returns the next paragraph, or "" at the end of the input.
func readParagraph(lines *bufio.Scanner) (Paragraph, error) {
	var p strings.Builder
	for lines.Scan() {
		line := lines.Bytes()
		if len(bytes.TrimSpace(line)) == 0 {
			if p.Len() > 0 {
				break
			}
			continue
		}
		if p.Len()+len(line)+1 > maxParagraphBytes {
			return "", fmt.Errorf("a paragraph is larger than %d MiB: check that the file is a package index", maxParagraphBytes>>20)
		}
		p.Write(line)
		p.WriteByte('\n')
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return "", fmt.Errorf("a line is longer than %d MiB (%w): check that the file is a package index", maxLineBytes>>20, lines.Err())
	}
	return Paragraph(p.String()), lines.Err()
}

// lines yields each line together with the lower-case name of the field that it belongs to.
func (p Paragraph) lines() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		name := ""
		for line := range strings.Lines(string(p)) {
			if line[0] != ' ' && line[0] != '\t' {
				name, _, _ = strings.Cut(line, ":")
				name = strings.ToLower(name)
			}
			if !yield(name, line) {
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
