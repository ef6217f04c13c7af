package pack

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

// AddSuite adds the .deb files in dir as packages for one release only. suite is ID-CODENAME from os-release.
func (b *Bundle) AddSuite(ctx context.Context, suite, dir string) error {
	if !osrelease.ValidSuite(suite) {
		return fmt.Errorf("%q is not a suite name: use ID-CODENAME from /etc/os-release, such as debian-trixie", suite)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("suite %s: %w", suite, err)
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), ".") || !strings.EqualFold(filepath.Ext(e.Name()), ".deb")
	})
	if len(entries) == 0 {
		return fmt.Errorf("suite %s: %s has no .deb files: name the directory that contains them", suite, dir)
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		name, m, err := b.readMember(ctx, file)
		if err == nil {
			m.suite = suite
			err = b.addMember(path.Join("pool", suite, strings.TrimSuffix(name, ".deb")+intake.SuitePackageSuffix), m)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	if !slices.Contains(b.suites, suite) {
		b.suites = append(b.suites, suite)
	}
	return nil
}

// Suites returns the sorted names of the bundle's suites.
func (b *Bundle) Suites() []string { return slices.Sorted(slices.Values(b.suites)) }

// suiteIndexes returns a suite's Packages index for each architecture. The architectures that Tripod runs on always
// have one, so that apt finds the architecture-independent packages.
func (b *Bundle) suiteIndexes(suite string) map[string][]byte {
	indexes := map[string][]byte{"amd64": nil, "arm64": nil}
	var independent []byte
	for _, name := range b.memberNames() {
		m := b.members[name]
		if m.suite != suite {
			continue
		}
		entry := apt.Entry(m.control, apt.File{Path: name, Size: m.Size, SHA256: m.sum.Encoded()})
		if architecture := m.control.Get("Architecture"); architecture == "all" {
			independent = append(independent, entry...)
		} else {
			indexes[architecture] = append(indexes[architecture], entry...)
		}
	}
	for architecture, index := range indexes {
		indexes[architecture] = append(index, independent...)
	}
	return indexes
}

// signSuite adds a suite's indexes and InRelease to files. It returns the entry for the bundle's own InRelease.
func (b *Bundle) signSuite(files map[string]File, suite string, key apt.Key) (apt.File, error) {
	dir, indexes := path.Join("dists", suite), b.suiteIndexes(suite)
	architectures := slices.Sorted(maps.Keys(indexes))
	var listed []apt.File
	for _, architecture := range architectures {
		name := path.Join("main", "binary-"+architecture, indexFile)
		files[path.Join(dir, name)] = File{archive.Bytes(indexes[architecture]), 0o644}
		listed = append(listed, releaseEntry(name, indexes[architecture]))
	}
	header := fmt.Appendf(nil, "Suite: %[1]s\nCodename: %[1]s\nComponents: main\nArchitectures: %s\n", suite, strings.Join(architectures, " "))
	release, err := key.Sign(append(header, apt.Release(intake.BundleOrigin, apt.Epoch, listed...)...))
	name := path.Join(dir, releaseFile)
	files[name] = File{archive.Bytes(release), 0o644}
	return releaseEntry(name, release), err
}

func releaseEntry(name string, content []byte) apt.File {
	return apt.File{Path: name, Size: int64(len(content)), SHA256: digest.FromBytes(content).Encoded()}
}
