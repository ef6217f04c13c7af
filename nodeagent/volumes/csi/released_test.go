package csi

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedRecords_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		files := slices.DeleteFunc(host.Files(), func(file string) bool { return filepath.Base(file) != "vol_data.json" })
		if len(files) == 0 {
			t.Fatal("got no records, want those of the PVC")
		}
		for _, file := range files {
			r, err := readRecord(filepath.Dir(host.Root + file))
			if err != nil || r.ownedByOtherAgent() {
				t.Errorf("%s: got %v (%v), want a record of noded", file, r, err)
			}
			host.WantWhole(host.Read(host.Root+file), r)
		}
	})
}
