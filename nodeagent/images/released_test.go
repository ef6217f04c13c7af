package images

import (
	"log/slog"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedImageRecords_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		importer := &Importer{StateFile: host.NodeDir + "/imported-images.json"}
		importer.load()
		host.WantWhole(host.Read(importer.StateFile), importer.state)
		pulled := host.NodeDir + "/pulled-images.json"
		host.WantWhole(host.Read(pulled), OpenPullRecords(pulled, slog.Default()).pullRecordsFile)
	})
}
