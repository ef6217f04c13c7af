// Package memorylimit floods a controld that a cgroup limits to 1 GiB. `make memory-limit` runs its tests.
package memorylimit
