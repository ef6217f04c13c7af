package peer

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/tripod-cluster/tripod/api/siteconfig"
)

func TestCheckPermissions_AcceptsOnlyADeletedFile(t *testing.T) {
	lines := siteconfig.Lines{"backupKeep": {}, "backupS3": {Err: fs.ErrNotExist}}
	if err := checkPermissions(lines); err != nil {
		t.Errorf("got %v for a deleted file, want no error", err)
	}
	lines["notifyWebhook"] = siteconfig.Line{Err: fs.ErrPermission}
	if err := checkPermissions(lines); !errors.Is(err, fs.ErrPermission) || len(lines) != 3 {
		t.Errorf("got %v and %d lines, want a permission error and 3 lines", err, len(lines))
	}
}
