package enroll

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

func TestReadRecoveryKey_RefusesAHugeFile(t *testing.T) {
	huge := strings.NewReader(strings.Repeat("x", 2<<20))
	testalloc.WantRefusal(t, "larger than 1 MiB", 8, func() error { _, err := ReadRecoveryKey(huge, "-"); return err })
}
