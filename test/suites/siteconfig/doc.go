// Package siteconfig tests the site's configuration on a fleet: edits, `controld config apply` and `controld init --from`.
// It also tests the other files and objects that a site declares: missing manifests, and images that objects name.
// The step login tests `kubectl tripod login` against slapd, and the auditor.
// Run it with `make suite NAME=siteconfig` and `make suite NAME=siteconfig-copy`.
package siteconfig
