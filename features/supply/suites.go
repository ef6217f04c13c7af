package supply

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

const (
	// AllSuites is the suite of a package that hosts of every release may install.
	AllSuites = "all"
	// LegacySuite is the suite of the system packages in bundles and catalogs that name no suite. Tripod 0.1.0~991,
	// which wrote those, was built for Debian 12.
	LegacySuite = "debian-bookworm"
)

// ValidateSuite returns an error unless suite is AllSuites or has the form ID-CODENAME.
func ValidateSuite(suite string) error {
	if suite != AllSuites && !osrelease.ValidSuite(suite) {
		return fmt.Errorf("%q is not a suite name: use ID-CODENAME from /etc/os-release, such as debian-trixie, or %q", suite, AllSuites)
	}
	return nil
}

// IsPortable reports whether the item is one of Tripod's packages or an application. These work on every release.
func (i Item) IsPortable() bool {
	name, _, _ := i.Package()
	return name == "controld" || name == "noded" || i.Control.Get("Source") == "tripod" || i.IsApplication()
}

// EffectiveSuite returns the suite whose hosts are offered the package, or AllSuites. It returns "" for an image.
func (i Item) EffectiveSuite() string {
	switch {
	case i.Suite != "" || !i.IsPackage():
		return i.Suite
	case i.IsPortable():
		return AllSuites
	}
	return LegacySuite
}

// IsOfferedTo reports whether hosts of the given suite may install the package.
func (i Item) IsOfferedTo(suite string) bool {
	own := i.EffectiveSuite()
	return own == suite || own == AllSuites
}

// isSuiteRecord reports whether the item is stored under suiteItemsDir.
func (i Item) isSuiteRecord() bool { return i.Suite != "" && i.Suite != AllSuites }

// key returns the item's key in Catalog.Items.
func (i Item) key() string {
	if i.isSuiteRecord() {
		return i.Name + "/" + i.Suite
	}
	return i.Name
}

// storeKey returns the item's key in the replicated store.
func (i Item) storeKey() string {
	if i.isSuiteRecord() {
		return suiteItemsDir + i.key()
	}
	return itemsDir + i.key()
}

// Suites returns the sorted names of the suites that have packages, without AllSuites.
func (c *Catalog) Suites() []string { return slices.Sorted(maps.Keys(c.suites)) }

// PackagesFor returns the packages that a host of the given suite is offered, sorted by name.
func (c *Catalog) PackagesFor(suite string) (packages []Item) {
	for _, name := range slices.Sorted(maps.Keys(c.packagesByName)) {
		for _, i := range c.packagesByName[name] {
			if i.IsOfferedTo(suite) {
				packages = append(packages, i)
				break
			}
		}
	}
	return packages
}

// displayNames returns the sorted names of the items with the given keys. A package that several suites have is named
// NAME/SUITE.
func (c *Catalog) displayNames(keys []string) (names []string) {
	for _, key := range keys {
		i := c.Items[key]
		if len(c.packagesByName[i.Name]) > 1 {
			i.Name += "/" + i.EffectiveSuite()
		}
		names = append(names, i.Name)
	}
	slices.Sort(names)
	return names
}

// placePackage returns the record to write for a new package, given the other packages with the same name, version and
// architecture. It fails if any host would be offered two different files under that name.
func placePackage(i Item, sameName []Item) (Item, error) {
	suite := i.EffectiveSuite()
	for _, other := range sameName {
		otherSuite := other.EffectiveSuite()
		if other.Root != i.Root && (suite == otherSuite || suite == AllSuites || otherSuite == AllSuites) {
			return i, fmt.Errorf("the supply already has %s with different content, and apt cannot distinguish the two: give the new package another version, or run `controld supply remove %[1]s/%s`", i.Name, otherSuite)
		}
		if suite == otherSuite {
			i.Suite = other.Suite // a stored record without a suite keeps its key, so that it is replaced
		}
	}
	return i, nil
}
