package sitebackup

import (
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/internal/sitebackup/transfer"
)

func TestMain(m *testing.M) {
	transfer.RunIfRequested()
	os.Exit(m.Run())
}
