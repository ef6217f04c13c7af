package service

import (
	"os"
	"regexp"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestLockProgram_LoadsCodeThatHasNotRun(t *testing.T) {
	prerequisite.Root(t) // The program is larger than the usual RLIMIT_MEMLOCK.
	if nettest.ParallelProcess(t) {
		return
	}
	must(t, LockProgram())
	smaps, err := os.ReadFile("/proc/self/smaps")
	must(t, err)
	code := regexp.MustCompile(`(?s) r-xp .*?\nSize: +(\d+) kB.*?\nRss: +(\d+) kB`).FindStringSubmatch(string(smaps))
	if code[2] != code[1] {
		t.Errorf("got %s kB of code in memory, want %s", code[2], code[1])
	}
}
