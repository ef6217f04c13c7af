// Package osrelease identifies a host's distribution and release from os-release(5), and names the apt suite that
// holds the packages for that release.
package osrelease

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Release is a release of a distribution. A field is empty if os-release does not set it.
type Release struct {
	ID         string // for example "debian"
	Codename   string // for example "bookworm"
	VersionID  string // for example "12"
	PrettyName string // for example "Debian GNU/Linux 12 (bookworm)"
}

// Read returns the release of the system below root. An empty root means "/".
func Read(root string) (Release, error) {
	root = cmp.Or(root, "/")
	text, err := os.ReadFile(filepath.Join(root, "etc/os-release"))
	if errors.Is(err, fs.ErrNotExist) {
		text, err = os.ReadFile(filepath.Join(root, "usr/lib/os-release"))
	}
	if err != nil {
		return Release{}, fmt.Errorf("cannot identify the operating system: %w", err)
	}
	values := map[string]string{}
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[key] = strings.Trim(value, `"'`)
		}
	}
	return Release{ID: values["ID"], Codename: values["VERSION_CODENAME"], VersionID: values["VERSION_ID"], PrettyName: values["PRETTY_NAME"]}, nil
}

// Suite returns ID-CODENAME, for example "debian-bookworm", or "" if the two fields do not form a valid suite name.
func (r Release) Suite() string {
	if suite := r.ID + "-" + r.Codename; ValidSuite(suite) {
		return suite
	}
	return ""
}

// Supported reports whether bundles can be built for the release.
func (r Release) Supported() bool { return slices.Contains(SupportedSuites(), r.Suite()) }

// SupportedSuites returns the suites of the supported releases.
func SupportedSuites() []string {
	return []string{"debian-bookworm", "debian-trixie", "ubuntu-focal", "ubuntu-jammy", "ubuntu-noble", "ubuntu-resolute"}
}

var suitePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*-[a-z0-9][a-z0-9._]*$`)

// ValidSuite reports whether name has the form ID-CODENAME. Such a name is safe in paths, URLs and apt sources.
func ValidSuite(name string) bool { return suitePattern.MatchString(name) }
