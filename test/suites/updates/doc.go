// Package updates tests update bundles on one fleet host, and measures their size. `make updates-test` runs it.
package updates
