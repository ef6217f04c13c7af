package intake

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
)

var (
	tripodPackages = []string{"controld", "noded", "kubectl", "tripod-kubectl", "tripod-pack", "tripod-archive-keyring"}
	// corePackagePattern matches base packages that a node may have although the peer and the supply do not.
	corePackagePattern = regexp.MustCompile(`^(containerd(\.io)?|runc|crun|containernetworking-plugins|openssh-server|sudo|(linux-image|linux-modules|grub)-.*)$`)
	// relationPattern captures the package name of each alternative in a field such as Depends.
	relationPattern  = regexp.MustCompile(`(?:^|[,|])\s*([a-z0-9][a-z0-9+.-]*)`)
	fieldNamePattern = regexp.MustCompile(`^[!-9;-~]+:`)
)

// reservedNames maps a package name to the scope that a key needs to supply it.
type reservedNames map[string]supply.KeyScope

// findReservedNames returns the names of Tripod's packages and of the base system. The base system consists of the
// host's essential and standard packages, the packages that a key of the scope system or tripod has supplied, and the
// dependencies of all these and of Tripod.
func findReservedNames(installed []apt.Paragraph, catalog *supply.Catalog, added []supply.Item) reservedNames {
	reserved, dependencies, queue := reservedNames{}, map[string][]string{}, slices.Clone(tripodPackages)
	record := func(p apt.Paragraph, isBase bool) {
		name := p.Get("Package")
		dependencies[name] = slices.Concat(dependencies[name], relatedNames(p, "Depends"), relatedNames(p, "Pre-Depends"))
		if isBase {
			queue = append(queue, name)
		}
	}
	for _, p := range installed {
		record(p, isEssential(p) || slices.Contains([]string{"required", "important", "standard"}, p.Get("Priority")))
	}
	own := slices.Clone(tripodPackages)
	for _, i := range slices.Concat(slices.Collect(maps.Values(catalog.Items)), added) {
		if name, _, _ := i.Package(); i.IsPackage() {
			record(i.Control, i.Signer.Scope.Includes(supply.SystemScope) && !i.IsApplication())
			if i.Signer.Scope == supply.TripodScope && strings.HasPrefix(name, "tripod-") {
				own = append(own, name)
			}
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; reserved[name] == "" {
			reserved[name], queue = supply.SystemScope, append(queue, dependencies[name]...)
		}
	}
	for _, name := range own {
		reserved[name] = supply.TripodScope
	}
	return reserved
}

func relatedNames(p apt.Paragraph, field string) (names []string) {
	for _, m := range relationPattern.FindAllStringSubmatch(strings.ToLower(p.Get(field)), -1) {
		names = append(names, m[1])
	}
	return names
}

// isEssential reports whether apt installs or keeps a package without being asked. apt has many spellings of "yes".
func isEssential(p apt.Paragraph) bool {
	return slices.ContainsFunc([]string{"Essential", "Protected", "Important"}, func(field string) bool {
		return p.Get(field) != "" && !strings.EqualFold(p.Get(field), "no")
	})
}

// check returns an error if any of a package's control paragraphs needs a wider scope than its signer has.
func (r reservedNames) check(signer supply.Signer, controls ...apt.Paragraph) error {
	for _, p := range controls {
		if err := checkFieldNames(p); err != nil {
			return err
		}
		for _, field := range []string{"Package", "Provides", "Replaces", "Conflicts", "Breaks"} {
			for _, name := range relatedNames(p, field) {
				needed := r[name]
				if needed == "" && corePackagePattern.MatchString(name) {
					needed = supply.SystemScope
				}
				// Ordinary libraries declare that they break old versions of base packages.
				isOrdinary := needed == supply.SystemScope && (field == "Conflicts" || field == "Breaks")
				if !isOrdinary && !signer.Scope.Includes(needed) {
					return scopeError(fmt.Sprintf("%q", field+": "+name), needed, signer)
				}
			}
		}
		if isEssential(p) && !signer.Scope.Includes(supply.SystemScope) {
			return scopeError("being essential or protected", supply.SystemScope, signer)
		}
	}
	return nil
}

// checkFieldNames refuses repeated and malformed fields, which apt and dpkg may read differently than Paragraph.Get.
func checkFieldNames(p apt.Paragraph) error {
	seen := map[string]bool{}
	for line := range strings.Lines(string(p)) {
		if strings.TrimSpace(line) == "" || len(seen) > 0 && (line[0] == ' ' || line[0] == '\t') {
			continue
		}
		name := strings.ToLower(fieldNamePattern.FindString(line))
		if name == "" || seen[name] {
			return fmt.Errorf("the control field %.60q is malformed or repeated: build the package again", strings.TrimSpace(line))
		}
		seen[name] = true
	}
	return nil
}

func scopeError(subject string, needed supply.KeyScope, signer supply.Signer) error {
	reason, actual := "is reserved for the base system", "the package is unsigned"
	if needed == supply.TripodScope {
		reason = "is reserved for Tripod"
	}
	if signer.Scope != "" {
		actual = fmt.Sprintf("the key %s has the scope %s", signer, signer.Scope)
	}
	return fmt.Errorf("%s %s, but %s: leave the package out, or sign it with a key of the scope %s (see `controld supply keys`)", subject, reason, actual, needed)
}
