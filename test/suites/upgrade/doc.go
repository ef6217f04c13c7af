// Package upgrade tests a rolling upgrade from each release to this tree under write load. `make upgrade` runs it. The
// folder stored holds the on-disk data of a peer of each release. `make upgrade-flat` tests `controld upgrade`
// from release 5edfa3c.
package upgrade
