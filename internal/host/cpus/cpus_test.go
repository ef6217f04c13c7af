package cpus

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestOnline_IgnoresCPUAffinity(t *testing.T) {
	prerequisite.Programs(t, "taskset", "getconf")
	if os.Getenv("PINNED") != "" {
		fmt.Println(Online())
		return
	}
	c := exec.Command("taskset", "-c", "0", os.Args[0], "-test.run", t.Name())
	c.Env = append(os.Environ(), "PINNED=1")
	got, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	want, err := exec.Command("getconf", "_NPROCESSORS_ONLN").Output()
	if err != nil || !strings.HasPrefix(string(got), string(want)) {
		t.Errorf("got %s CPUs, want %s (%v)", got, want, err)
	}
}
