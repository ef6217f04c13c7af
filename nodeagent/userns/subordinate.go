package userns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// owner is the user whose subordinate IDs are for pods. It has kubelet's name, so that a host that was set up for one is.
const owner = "kubelet"

// subordinate returns the IDs that are for pods, and those that other users of the host may act as, by subuid(5) and subgid(5).
func subordinate(etc string) (pool Range, others []Range, err error) {
	names := []string{owner}
	users, err := table(filepath.Join(etc, "passwd"))
	if err != nil {
		return Range{}, nil, err
	}
	for _, u := range users {
		if u[0] == owner {
			names = append(names, u[2])
		}
	}
	var own [2][]Range
	for i, name := range []string{"subuid", "subgid"} {
		path := filepath.Join(etc, name)
		lines, err := table(path)
		if err != nil {
			return Range{}, nil, err
		}
		for _, l := range lines {
			first, firstErr := strconv.ParseUint(l[1], 10, 32)
			count, countErr := strconv.ParseUint(l[2], 10, 32)
			r, read := Range{int64(first), int64(count)}, firstErr == nil && countErr == nil
			switch {
			case !slices.Contains(names, l[0]):
				if read {
					others = append(others, r)
				}
			case !read || r.First < Unit || r.end() > limit+1:
				return Range{}, nil, fmt.Errorf("%s: %q is not %s:FIRST:COUNT with IDs from %d to %d: correct it", path, strings.Join(l[:], ":"), owner, Unit, int64(limit))
			default:
				own[i] = append(own[i], r)
			}
		}
	}
	switch {
	case len(own[0]) > 1 || !slices.Equal(own[0], own[1]):
		return Range{}, nil, fmt.Errorf("%s/subuid and subgid must have one line for the user %s, the same in both: correct them", etc, owner)
	case len(own[0]) == 0:
		return Range{Unit, limit - Unit}, others, nil
	}
	pool = own[0][0]
	pool.Count = min(pool.Count, limit-pool.First)
	return pool, others, nil
}

// table returns the first three fields of each line of a file; none of one that is not there.
func table(path string) (rows [][3]string, err error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("IDs for user namespaces: %w", err)
	}
	for line := range strings.Lines(string(b)) {
		var row [3]string
		copy(row[:], strings.Split(strings.TrimSpace(line), ":"))
		if !strings.HasPrefix(row[0], "#") {
			rows = append(rows, row)
		}
	}
	return rows, nil
}
