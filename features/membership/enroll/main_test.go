package enroll

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) {
	prerequisite.EnterUserNamespace()
	m.Run()
}
