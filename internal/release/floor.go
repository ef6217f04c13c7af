// Package release knows the oldest release of Tripod that can run in one cluster with this one. The packages enforce the
// same floor, in packaging/deb/version-floor and packaging/deb/check-downgrade.
package release

import "regexp"

// Floor is the package version of that release. The data that the releases before it have stored still opens.
const Floor = "0.2.0"

// UpgradeFirst is the next step for a cluster or a host that is below the floor.
const UpgradeFirst = "upgrade to " + Floor + " first, on every host of the cluster"

var programBelowFloor = regexp.MustCompile(`\+tripod\.0\.(1\.|2\.0-)`)

var programAtFloor = regexp.MustCompile(`\+tripod\.0\.2\.0($|\.)`)

// IsFloor reports whether the version of a program belongs to Floor, or to a build that still has its number.
func IsFloor(programVersion string) bool { return programAtFloor.MatchString(programVersion) }

// IsBelowFloor reports whether the version of a program, such as v1.37.3+tripod.0.1.0-2203, belongs to a release before
// Floor. It returns false for a version that names no release of Tripod.
func IsBelowFloor(programVersion string) bool { return programBelowFloor.MatchString(programVersion) }
