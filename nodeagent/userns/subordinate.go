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

// subIDUser is the user whose subordinate IDs are given to pods. It matches kubelet, so that a host set up for kubelet
// works unchanged.
const subIDUser = "kubelet"

// readSubordinateIDs returns the ID pool for pods and the ranges of other users, from subuid(5) and subgid(5).
func readSubordinateIDs(etc string) (pool Range, others []Range, err error) {
	names := []string{subIDUser}
	users, err := readColonSeparatedFile(filepath.Join(etc, "passwd"))
	if err != nil {
		return Range{}, nil, err
	}
	for _, u := range users {
		if u[0] == subIDUser {
			names = append(names, u[2])
		}
	}
	var own [2][]Range
	for i, name := range []string{"subuid", "subgid"} {
		path := filepath.Join(etc, name)
		lines, err := readColonSeparatedFile(path)
		if err != nil {
			return Range{}, nil, err
		}
		for _, l := range lines {
			first, firstErr := strconv.ParseUint(l[1], 10, 32)
			count, countErr := strconv.ParseUint(l[2], 10, 32)
			r, parsed := Range{int64(first), int64(count)}, firstErr == nil && countErr == nil
			switch {
			case !slices.Contains(names, l[0]):
				if parsed {
					others = append(others, r)
				}
			case !parsed || r.First < Unit || r.end() > firstInvalidID+1:
				return Range{}, nil, fmt.Errorf("%s: %q is not %s:FIRST:COUNT with IDs from %d to %d: correct it", path, strings.Join(l[:], ":"), subIDUser, Unit, int64(firstInvalidID))
			default:
				own[i] = append(own[i], r)
			}
		}
	}
	switch {
	case len(own[0]) > 1 || !slices.Equal(own[0], own[1]):
		return Range{}, nil, fmt.Errorf("%s/subuid and subgid must have one line for the user %s, the same in both: correct them", etc, subIDUser)
	case len(own[0]) == 0:
		return Range{Unit, firstInvalidID - Unit}, others, nil
	}
	pool = own[0][0]
	pool.Count = min(pool.Count, firstInvalidID-pool.First)
	return pool, others, nil
}

// readColonSeparatedFile returns the first three colon-separated fields of each line. A missing file has no rows.
func readColonSeparatedFile(path string) (rows [][3]string, err error) {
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
