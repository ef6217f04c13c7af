package peer

import (
	"encoding/json"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestCreateSnapshot_KeepsRoomForBackups(t *testing.T) {
	records := map[string]string{}
	for i := range cephapi.MaxSharedSnapshots {
		records[fmt.Sprint("tripod/snapshots/s", i)] = `{"pool": "shared", "volume": "full"}`
	}
	dump, err := json.Marshal(records)
	if err != nil {
		t.Fatal(err)
	}
	fakeprogram.Install(t, "ceph", `*"dump tripod/snapshots/"*) printf %s '`+string(dump)+`';; *" info "*) echo '{"bytes_quota": 1}';;`)
	for snapshot, want := range map[ceph.Snapshot]codes.Code{
		{Volume: "full", Name: "new"}: codes.ResourceExhausted, {Volume: "full", Name: "s1"}: codes.OK, {Volume: "other", Name: "new"}: codes.OK,
	} {
		if _, err := (connection{FileSystem: "shared"}).createSnapshot(t.Context(), cephapi.Shared, snapshot); status.Code(err) != want {
			t.Errorf("%s: got %v, want the code %v", snapshot, err, want)
		}
	}
}
