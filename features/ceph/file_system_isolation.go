package ceph

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
)

// exposedKey has the leader's last list of the volumes that are not isolated.
const exposedKey = "tripod/exposed"

// Namespaces names the RADOS namespaces of a subvolume.
type Namespaces struct {
	// Current is the one to which its attachments have access. It is empty if only snapshots are left.
	Current string
	// Used has all in which the subvolume or its snapshots have data.
	Used []string
}

// Survey has the namespaces of each subvolume.
type Survey map[string]Namespaces

// Survey reads the namespaces from the file system, because no record has those of snapshots.
func (f FileSystem) Survey(ctx context.Context) (survey Survey, _ error) {
	group, err := f.Client.run(ctx, "ceph", "fs", "subvolumegroup", "getpath", f.Name, subvolumeGroup)
	if err != nil {
		return nil, except(syscall.ENOENT, err) // The group is created with the first volume.
	}
	err = f.withSession(ctx, "survey", func(session string) error {
		steps, err := f.newScript(ctx, migrationScript, session, strings.TrimSpace(group))
		if err != nil {
			return err
		}
		out, err := steps.run(ctx, "survey")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &survey)
	})
	if err != nil {
		return nil, fmt.Errorf("read the RADOS namespaces of the shared volumes: %w", err)
	}
	return survey, nil
}

// Exposed returns the volumes whose nodes can reach the data of another volume or of its snapshots. The copies come before their
// sources, which need no migration unless a copy stays, or leaves snapshots behind.
func (s Survey) Exposed() []string {
	users := map[string]int{}
	for _, namespaces := range s {
		for _, namespace := range namespaces.Used {
			users[namespace]++
		}
	}
	var copies, sources []string
	for _, volume := range slices.Sorted(maps.Keys(s)) {
		switch current := s[volume].Current; {
		case current == "" || users[current] < 2:
		case strings.Contains(current+".", "_"+volume+"."): // A namespace is named after its first subvolume.
			sources = append(sources, volume)
		default:
			copies = append(copies, volume)
		}
	}
	return append(copies, sources...)
}

type exposedRecord struct {
	Format  int               `json:"format"`
	Volumes map[string]string `json:"volumes"`
}

// ExposedVolumes returns what SetExposedVolumes has stored.
func (c Client) ExposedVolumes(ctx context.Context) (map[string]string, error) {
	records, _, err := readRecords[exposedRecord](ctx, c, exposedKey, "")
	return records[""].Volumes, err
}

// SetExposedVolumes stores the volumes that are not isolated, each with the state of its migration, for the status of all peers.
func (c Client) SetExposedVolumes(ctx context.Context, states map[string]string) error {
	return writeRecord(ctx, c, exposedKey, exposedRecord{Format: recordFormat, Volumes: states})
}
