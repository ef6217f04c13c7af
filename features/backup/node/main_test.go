package node

import (
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/features/backup/transfer"
)

func TestMain(m *testing.M) {
	transfer.RunIfRequested()
	os.Exit(m.Run())
}
