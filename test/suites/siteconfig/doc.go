// Package siteconfig tests the site's configuration on a fleet: edits, `controld config apply` and `controld init --from`.
// It also tests the other files and objects that a site declares: missing manifests, and images that objects name.
// Run it with `make suite NAME=siteconfig` and `make suite NAME=siteconfig-copy`.
package siteconfig
