// Package memorylimit floods a controld that a cgroup limits to 1 GiB. `make suite NAME=memory-limit` runs its tests.
package memorylimit
