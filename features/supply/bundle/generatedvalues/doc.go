// Package generatedvalues gives each site its own passwords and keys for a Helm chart, and keeps them in an upgrade.
//
// Under Helm, a chart reads them from the cluster with lookup. A package is rendered without a cluster, so each one has
// other values. Detect finds them by comparing two renderings. At the site, Resolve finds the value that the cluster
// has in the place of each, and a Substitution puts it into every object that has the package's value.
//
// A value that the cluster lacks must not be the package's, which other sites have too. A Recorder notes the template
// functions that produced it, Trace proves that repeating those calls is enough, and Substitution.Draw repeats them.
//
// Values are searched in the string fields of objects, including lists and annotations. Rollout annotations and checksums
// are never read from the cluster, so they still restart pods. The package does no I/O, and no error contains a value.
package generatedvalues
