package ceph

import (
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

// serveKeys replaces the program ceph with one that answers every command with the keys that have a prefix.
func serveKeys(t *testing.T, host testrelease.Host, prefix string) map[string]string {
	keys := map[string]string{}
	for _, file := range host.Glob(host.OutsideDir + "/ceph-keys*.json") {
		host.Must(json.Unmarshal(host.Read(file), &keys))
	}
	maps.DeleteFunc(keys, func(key, _ string) bool { return !strings.HasPrefix(key, prefix) })
	if len(keys) == 0 {
		t.Fatalf("got no key with the prefix %s, want some", prefix)
	}
	answer, err := json.Marshal(keys)
	host.Must(err)
	dir := t.TempDir()
	host.Must(os.WriteFile(dir+"/ceph.json", answer, 0o600))
	host.Must(os.WriteFile(dir+"/ceph", []byte("#!/bin/sh\nexec cat \"$0.json\"\n"), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return keys
}

func wantRecordsWhole[T any](t *testing.T, host testrelease.Host, prefix string, read func() (map[string]T, error)) map[string]T {
	keys := serveKeys(t, host, prefix)
	records, err := read()
	host.Must(err)
	for key, value := range keys {
		if !strings.HasSuffix(key, usedSuffix) {
			host.WantWhole([]byte(value), records[strings.TrimPrefix(key, prefix)])
		}
	}
	return records
}

func TestReleasedRecords_OpenWhole(t *testing.T) {
	testrelease.EachSince020(t, func(t *testing.T, host testrelease.Host) {
		ctx, c := t.Context(), Client{}
		volumes := wantRecordsWhole(t, host, volumePrefix, func() (map[string]VolumeRecord, error) { return c.VolumeRecords(ctx, "") })
		for name, volume := range volumes {
			if !volume.Used {
				t.Errorf("got the volume %s as unused, want it used", name)
			}
		}
		wantRecordsWhole(t, host, snapshotPrefix, func() (map[string]SnapshotRecord, error) { return c.SnapshotRecords(ctx, "") })
		wantRecordsWhole(t, host, capturePrefix, func() (map[string]CaptureRecord, error) { return c.CaptureRecords(ctx) })

		stored := serveKeys(t, host, ownerKey)
		owner, err := c.Owner(ctx)
		host.Must(err)
		host.WantWhole([]byte(stored[ownerKey]), owner)

		stored = serveKeys(t, host, recordPrefix)
		clients, err := c.records(ctx, "")
		host.Must(err)
		for _, client := range clients {
			if isClientAddress(client.address) {
				delete(stored, client.recordPrefix()+client.address)
			}
		}
		if len(stored) > 0 {
			t.Errorf("got no client for the keys %v, want one for each", stored)
		}
	})
}
