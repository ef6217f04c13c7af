// Package updates tests update bundles on one fleet host, and measures their size. `make suite NAME=updates` runs it.
package updates
