// Package siteconfig tests the site's configuration on a fleet: edits, `controld config apply` and `controld init --from`.
// Run it with `make suite NAME=siteconfig` and `make suite NAME=siteconfig-copy`.
package siteconfig
