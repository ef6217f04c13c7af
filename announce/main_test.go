package announce

import (
	"testing"

	"github.com/tripod-cluster/tripod/internal/prerequisite"
)

func TestMain(m *testing.M) {
	prerequisite.EnterUserNamespace()
	m.Run()
}
