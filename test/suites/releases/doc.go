// Package releases tests a cluster whose hosts run different Debian releases, and the upgrade of a host from one release
// to the next. `make suite NAME=releases` runs it, and -short omits the upgrade.
package releases
