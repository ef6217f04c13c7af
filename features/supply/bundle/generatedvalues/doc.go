// Package generatedvalues keeps the passwords and keys that a Helm chart generates from changing in an upgrade.
//
// Under Helm, a chart reads them from the cluster with lookup. A package is rendered without a cluster, so each one has
// other values. Detect finds them by comparing two renderings. At the site, Resolve finds the value that the cluster
// has in the place of each, and a Substitution puts it into every object that has the package's value.
//
// Values are searched in the string fields of objects, including lists and annotations. Rollout annotations and checksums
// are left out, so they still restart pods. The package does no I/O, and no error contains a value.
package generatedvalues
