package ceph

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	recordFormat   = 1
	volumePrefix   = "tripod/volumes/"
	snapshotPrefix = "tripod/snapshots/"
	ownerKey       = "tripod/owner"
	// usedSuffix ends the key that marks a volume as used. It is a key of its own, because another peer may set it.
	usedSuffix = "/used"
	// usedByRestore is the value of that key if the first use was a complete restore from a backup.
	usedByRestore = "restored"
)

// VolumeRecord describes a volume. It is written before the volume is created, and deleted after the volume.
type VolumeRecord struct {
	Format int    `json:"format"`
	Pool   string `json:"pool"`
	Size   int64  `json:"size"`
	// FSType is empty for a raw block volume.
	FSType string `json:"fsType,omitempty"`
	// Cluster is the UID of the cluster's kube-system namespace, and Claim is NAMESPACE/NAME.
	Cluster string `json:"cluster,omitempty"`
	Claim   string `json:"claim,omitempty"`
	// ClonedFrom names the volume that has a snapshot for this one, until the copy is complete.
	ClonedFrom string `json:"clonedFrom,omitempty"`
	// Location saves a call to the manager for a complete volume of a FileSystem. It can be missing after a migration.
	Location *Location `json:"location,omitempty"`
	// FormerNamespaces has the RADOS namespaces that the volume has left.
	FormerNamespaces []string `json:"-"`
	// Used means that the volume may hold data.
	Used bool `json:"-"`
	// Restored means that a restore from a backup has filled the volume. It implies Used.
	Restored bool `json:"-"`
}

// SnapshotRecord describes a snapshot.
type SnapshotRecord struct {
	Format int       `json:"format"`
	Pool   string    `json:"pool"`
	Volume string    `json:"volume"`
	Size   int64     `json:"size"`
	Time   time.Time `json:"time"`
}

// OwnerRecord names the one Kubernetes cluster that may use a Ceph cluster. Two would release each other's attachments.
type OwnerRecord struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	// SetUpByTripod means that `controld storage enable` has created the Ceph cluster.
	SetUpByTripod bool `json:"setUpByTripod,omitempty"`
}

func (c Client) dumpKeys(ctx context.Context, prefix string) (map[string]string, error) {
	return query[map[string]string](ctx, c, "ceph", "config-key", "dump", prefix)
}

// readRecords returns the records whose names begin with start, and all keys that it has read.
func readRecords[T any](ctx context.Context, c Client, prefix, start string) (records map[string]T, keys map[string]string, err error) {
	if keys, err = c.dumpKeys(ctx, prefix+start); err != nil {
		return nil, nil, fmt.Errorf("read %s in Ceph: %w", prefix, err)
	}
	records = map[string]T{}
	for key, value := range keys {
		if strings.HasSuffix(key, usedSuffix) {
			continue
		}
		var record T
		if err := json.Unmarshal([]byte(value), &record); err != nil {
			return nil, nil, fmt.Errorf("the key %s in Ceph is damaged: %w: see `ceph config-key get %[1]s`", key, err)
		}
		records[strings.TrimPrefix(key, prefix)] = record
	}
	return records, keys, nil
}

func writeRecord[T any](ctx context.Context, c Client, key string, record T) error {
	value, err := json.Marshal(record)
	if err != nil {
		return fmt.Errorf("write %s in Ceph: %w", key, err)
	}
	if err := c.ceph(ctx, "config-key", "set", key, string(value)); err != nil {
		return fmt.Errorf("write %s in Ceph: %w", key, err)
	}
	return nil
}

// formerNamespaceKey is written once and never changes, so a deposed leader cannot undo it. Its suffix hides it from 0.2.0.
func formerNamespaceKey(volume, namespace string) string {
	return volumePrefix + volume + "/" + namespace + usedSuffix
}

// formerNamespaces returns the namespaces that the keys of formerNamespaceKey name, by volume.
func formerNamespaces(keys map[string]string) map[string][]string {
	former := map[string][]string{}
	for key := range keys {
		if parts := strings.Split(strings.TrimPrefix(key, volumePrefix), "/"); len(parts) == 3 {
			former[parts[0]] = append(former[parts[0]], parts[1])
		}
	}
	return former
}

// VolumeRecords returns the records of the volumes whose names begin with start. It omits a location that a volume has left.
func (c Client) VolumeRecords(ctx context.Context, start string) (map[string]VolumeRecord, error) {
	records, keys, err := readRecords[VolumeRecord](ctx, c, volumePrefix, start)
	if err != nil {
		return nil, err
	}
	former := formerNamespaces(keys)
	for name, record := range records {
		record.FormerNamespaces = former[name]
		if record.Location != nil && slices.Contains(record.FormerNamespaces, record.Location.Namespace) {
			record.Location = nil
		}
		_, record.Used = keys[volumePrefix+name+usedSuffix]
		record.Restored = keys[volumePrefix+name+usedSuffix] == strconv.Quote(usedByRestore)
		records[name] = record
	}
	return records, nil
}

// VolumeRecord returns a volume's record, or ErrNotFound.
func (c Client) VolumeRecord(ctx context.Context, volume string) (VolumeRecord, error) {
	records, err := c.VolumeRecords(ctx, volume)
	if err != nil {
		return VolumeRecord{}, err
	}
	record, found := records[volume]
	if !found {
		return VolumeRecord{}, volumeError(volume, ErrNotFound)
	}
	return record, nil
}

// WriteVolumeRecord writes everything but Used, Restored and FormerNamespaces.
func (c Client) WriteVolumeRecord(ctx context.Context, volume string, record VolumeRecord) error {
	if err := checkName("volume", volume); err != nil {
		return err
	}
	record.Format = recordFormat
	if err := writeRecord(ctx, c, volumePrefix+volume, record); err != nil || record.Location == nil {
		return err
	}
	// The volume may have moved since the caller read its location, which 0.2.0 would trust after a rollback.
	former, err := c.formerNamespacesOf(ctx, volume)
	if err != nil || !slices.Contains(former, record.Location.Namespace) {
		return err
	}
	record.Location = nil
	return writeRecord(ctx, c, volumePrefix+volume, record)
}

func (c Client) formerNamespacesOf(ctx context.Context, volume string) ([]string, error) {
	keys, err := c.dumpKeys(ctx, volumePrefix+volume+"/")
	if err != nil {
		return nil, fmt.Errorf("read %s in Ceph: %w", volumePrefix+volume, err)
	}
	return formerNamespaces(keys)[volume], nil
}

// MarkUsed sets Used in a volume's record.
func (c Client) MarkUsed(ctx context.Context, volume string) error {
	return writeRecord(ctx, c, volumePrefix+volume+usedSuffix, true)
}

// MarkRestored sets Restored and Used in a volume's record.
func (c Client) MarkRestored(ctx context.Context, volume string) error {
	return writeRecord(ctx, c, volumePrefix+volume+usedSuffix, usedByRestore)
}

// DeleteVolumeRecord deletes a volume's record if it exists.
func (c Client) DeleteVolumeRecord(ctx context.Context, volume string) error {
	former, err := c.formerNamespacesOf(ctx, volume)
	if err != nil {
		return err
	}
	for _, namespace := range former {
		if err := c.ceph(ctx, "config-key", "rm", formerNamespaceKey(volume, namespace)); err != nil {
			return err
		}
	}
	if err := c.ceph(ctx, "config-key", "rm", volumePrefix+volume+usedSuffix); err != nil {
		return err
	}
	return c.ceph(ctx, "config-key", "rm", volumePrefix+volume)
}

// SnapshotRecords returns the records of the snapshots whose names begin with start.
func (c Client) SnapshotRecords(ctx context.Context, start string) (map[string]SnapshotRecord, error) {
	records, _, err := readRecords[SnapshotRecord](ctx, c, snapshotPrefix, start)
	return records, err
}

// WriteSnapshotRecord writes a snapshot's record.
func (c Client) WriteSnapshotRecord(ctx context.Context, name string, record SnapshotRecord) error {
	record.Format = recordFormat
	return writeRecord(ctx, c, snapshotPrefix+name, record)
}

// DeleteSnapshotRecord deletes a snapshot's record if it exists.
func (c Client) DeleteSnapshotRecord(ctx context.Context, name string) error {
	return c.ceph(ctx, "config-key", "rm", snapshotPrefix+name)
}

// Owner returns the zero value if no Kubernetes cluster uses the Ceph cluster.
func (c Client) Owner(ctx context.Context) (OwnerRecord, error) {
	records, _, err := readRecords[OwnerRecord](ctx, c, ownerKey, "")
	return records[""], err
}

// SetOwner writes the OwnerRecord.
func (c Client) SetOwner(ctx context.Context, owner OwnerRecord) error {
	owner.Format = recordFormat
	return writeRecord(ctx, c, ownerKey, owner)
}
