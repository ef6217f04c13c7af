package intake

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

const (
	// BundleOrigin is the Origin field of every InRelease file in a bundle.
	BundleOrigin = "Tripod"
	// SuitesField is the field of a bundle's top-level InRelease that lists its suites.
	SuitesField = "Tripod-Suites"
	// SuitePackageSuffix replaces ".deb" in a bundle's suites. apt accepts any suffix. It marks a package as one for a
	// single release even when its index is missing.
	SuitePackageSuffix = ".sdeb"
)

// declaredSuite returns the suite of the packages that a Release file covers, or "" if the file does not identify one.
// Pockets such as bookworm-security and noble-updates belong to the suite of their release.
func declaredSuite(release apt.Paragraph) string {
	origin := release.Get("Origin")
	codename, _, _ := strings.Cut(release.Get("Codename"), "-")
	switch {
	case release.Get(SuitesField) != "":
		return supply.AllSuites
	case origin == BundleOrigin && listsFile(release, "setup") && listsFile(release, "tripod-archive-keyring.gpg"):
		return supply.LegacySuite // an installation bundle without suites
	case origin == BundleOrigin:
		return release.Get("Codename")
	case strings.HasPrefix(origin, "Debian"):
		return osrelease.Release{ID: "debian", Codename: codename}.Suite()
	case strings.HasPrefix(origin, "Ubuntu"):
		return osrelease.Release{ID: "ubuntu", Codename: codename}.Suite()
	}
	// Vendors and mirroring tools use their own origin, and put the distribution's codename into either field.
	alias, _, _ := strings.Cut(release.Get("Suite"), "-")
	for _, suite := range osrelease.SupportedSuites() {
		if _, known, _ := strings.Cut(suite, "-"); known == codename || known == alias {
			return suite
		}
	}
	return ""
}

func listsFile(release apt.Paragraph, name string) bool {
	return slices.ContainsFunc(apt.Files(release), func(f apt.File) bool { return f.Path == name })
}

// targetSuites returns the suites to which a package is added. declared has the suites of the indexes that list it.
func (d *Batch) targetSuites(file string, item supply.Item, declared []string) ([]string, error) {
	fromSuite := path.Ext(file) == SuitePackageSuffix
	switch {
	case len(declared) > 0 && item.IsPortable() && !fromSuite, slices.Contains(declared, supply.AllSuites):
		return []string{supply.AllSuites}, nil
	case len(declared) > 0 && d.Suite != "" && !slices.Contains(declared, d.Suite):
		return nil, fmt.Errorf("its repository is for %s, not for %s: leave out --suite", strings.Join(declared, " and "), d.Suite)
	case d.Suite != "":
		return []string{d.Suite}, nil
	case len(declared) > 0:
		return declared, nil
	case fromSuite:
		return nil, errors.New("this package is for one release, and its index is missing: add the whole bundle, or name the release with --suite")
	case item.IsPortable():
		return []string{supply.AllSuites}, nil
	}
	if d.CheckDefaultSuite != nil {
		if err := d.CheckDefaultSuite(); err != nil {
			return nil, fmt.Errorf("the package names no release, and %w: pass --suite with its release, such as debian-trixie, or --suite all", err)
		}
	}
	return []string{d.DefaultSuite}, nil
}
