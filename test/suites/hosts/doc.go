// Package hosts tests a cluster on Debian 13 hosts that are set up as sites set theirs up: with capitals in their names,
// several networks, /32 addresses, an HTTP proxy and a containerd configuration of their own.
// `make suite NAME=hosts` runs it.
package hosts
