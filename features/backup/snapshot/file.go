package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

const (
	timeFormat = "20060102T150405Z"
	tmpPrefix  = ".unfinished-"
)

var namePattern = regexp.MustCompile(`^(auto|manual)-(\d{8}T\d{6}Z)-r(\d{1,18})(?:-c([0-9a-f]{16}))?\.db(?:\.age)?$`)

// ClusterName writes a cluster's ID as names and the operator's commands do; empty for 0,
// which is none.
func ClusterName(id uint64) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", id)
}

// FileName names a snapshot of a cluster, which may be empty.
func FileName(kind snapshotapi.Kind, taken time.Time, revision int64, cluster string) string {
	if cluster != "" {
		cluster = "-c" + cluster
	}
	return fmt.Sprintf("%s-%s-r%d%s.db", kind, taken.UTC().Format(timeFormat), revision, cluster)
}

// ParseName reads what FileName gave, also with the suffix of an encrypted snapshot; false for any other name.
func ParseName(name string) (snapshotapi.File, bool) {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return snapshotapi.File{}, false
	}
	taken, err := time.Parse(timeFormat, m[2])
	rev, rerr := strconv.ParseInt(m[3], 10, 64)
	return snapshotapi.File{Name: name, Kind: snapshotapi.Kind(m[1]), Taken: taken, Revision: rev, Cluster: m[4]}, err == nil && rerr == nil
}

// newestFirst orders snapshots.
func newestFirst(a, b snapshotapi.File) int {
	return cmp.Or(b.Taken.Compare(a.Taken), cmp.Compare(b.Revision, a.Revision), cmp.Compare(a.Name, b.Name))
}

// List returns the snapshots in dir, newest first; none when it does not exist.
func List(dir string) ([]snapshotapi.File, error) {
	ents, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the snapshots: %w", err)
	}
	var out []snapshotapi.File
	for _, e := range ents {
		f, ok := ParseName(e.Name())
		if !ok || !e.Type().IsRegular() {
			continue
		}
		fi, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // pruned meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("list the snapshots: %w", err)
		}
		f.Bytes, f.Stored = fi.Size(), fi.ModTime()
		out = append(out, f)
	}
	slices.SortFunc(out, newestFirst)
	return out, nil
}

// latestFirst orders the snapshots of one cluster by its revision, which never goes back,
// whatever the clocks did that dated them.
func latestFirst(a, b snapshotapi.File) int {
	return cmp.Or(cmp.Compare(b.Revision, a.Revision), newestFirst(a, b))
}

// surplus returns those of one cluster's snapshots that the schedule took, beyond the
// latest keep, the latest first. The one that was taken just now, by its name, is none.
func surplus(own []snapshotapi.File, keep int, just string) []snapshotapi.File {
	autos := slices.DeleteFunc(slices.Clone(own), func(f snapshotapi.File) bool { return f.Kind != snapshotapi.Auto })
	slices.SortFunc(autos, func(a, b snapshotapi.File) int {
		switch just {
		case a.Name:
			return -1
		case b.Name:
			return 1
		}
		return latestFirst(a, b)
	})
	return autos[min(max(keep, 1), len(autos)):]
}

// skew is how far the clocks of hosts may be apart without a word.
const skew = 5 * time.Minute

// ahead returns the latest date of the schedule's snapshots that is in the future of the
// host's time; zero when there is none.
func ahead(host time.Time, own []snapshotapi.File) (latest time.Time) {
	for _, f := range own {
		if f.Kind == snapshotapi.Auto && f.Taken.Sub(host) > skew && f.Taken.After(latest) {
			latest = f.Taken
		}
	}
	return latest
}
