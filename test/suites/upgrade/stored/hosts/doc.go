// Package hosts holds the archives of package testrelease, and tests the peer's data that exported functions can open.
package hosts
